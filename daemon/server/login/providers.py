"""Providers: what the leader knows of identity providers, and the verification of their tokens.

Theory: anybody can attempt a login, so no attempt may cause much work. A document is fetched by one login at a time,
and at most every RETRY_S, also if that fails or a token names an unknown key. Only addresses that follow from an auth
method are fetched.
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.model.errors import Unavailable
from daemon.model.security.login import AuthConfig, is_web_url
from daemon.server.clock import Clock
from daemon.server.login import verify, web

#: the age at which a document is fetched again; so long, a key that the provider has withdrawn stays valid.
FRESH_S = 300.0
#: while the provider is down, the last document is used up to this age.
USABLE_S = 3600.0
RETRY_S = 5.0
DOCUMENTS_MAX = 64


class Discovery(NamedTuple):
    """The part of a discovery document that logins use. A missing URL is ""."""

    issuer: str
    jwks_uri: str
    authorization_endpoint: str
    token_endpoint: str
    userinfo_endpoint: str
    #: the ways to send the client secret, in the order in which they are tried: False in a header, True in the form.
    posts_secret: tuple[bool, ...]


@dataclass(slots=True)
class _Cached:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    value: Any = None
    fetched_s: float = -math.inf
    tried_s: float = -math.inf
    problem: str = ""


def ca_of(config: AuthConfig) -> str:
    """The certificates that the provider's must lead to; "": those of the machine."""
    return config.jwks_ca_cert if config.jwks_url else "\n".join(config.discovery_ca_pem)


class Providers:
    """Each server has its own cache."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._cache: dict[tuple[str, str, str], _Cached] = {}

    async def claims(self, token: str, config: AuthConfig, *, is_timed: bool = True) -> dict[str, Any]:
        """The claims of a valid token. `is_timed`: it must say when it is valid.

        Raises: PermissionDenied; Unavailable, when the keys cannot be fetched.
        """
        if len(token) > verify.TOKEN_CHARS_MAX:
            verify.refuse(f"the token has more than {verify.TOKEN_CHARS_MAX} characters")
        url, now_ns = config.jwks_url, self._clock.wall_ns
        if config.jwt_validation_pub_keys:
            return await in_thread(lambda: verify.verify(token, verify.static_keys(config), config, now_ns()))
        if not url:
            found = await self.discover(config)
            url, config = found.jwks_uri, replace(config, bound_issuer=config.bound_issuer or (found.issuer,))
        keys = await self._document("keys", url, ca_of(config), verify.published_keys, FRESH_S)
        try:
            return await in_thread(verify.verify, token, keys, config, now_ns(), is_timed)
        except verify.UnknownKey:
            newer = await self._document("keys", url, ca_of(config), verify.published_keys, RETRY_S)
            if newer is keys:
                raise
        return await in_thread(verify.verify, token, newer, config, now_ns(), is_timed)

    async def discover(self, config: AuthConfig) -> Discovery:
        """The addresses of a provider. Raises: Unavailable."""
        base = config.oidc_discovery_url.rstrip("/")
        url = f"{base}/.well-known/openid-configuration"
        return await self._document(
            "discovery document", url, ca_of(config), lambda found: _discovery(base, found), FRESH_S
        )

    async def _document[T](
        self, what: str, url: str, ca_pem: str, read: Callable[[dict[str, Any]], T], age_s: float
    ) -> T:
        key, now_s = (what, url, ca_pem), self._clock.mono_s
        cached = self._cache[key] = self._cache.pop(key) if key in self._cache else _Cached()
        if len(self._cache) > DOCUMENTS_MAX:
            del self._cache[next(iter(self._cache))]
        if now_s() - cached.fetched_s >= age_s:
            async with cached.lock:
                if now_s() - cached.fetched_s >= age_s and now_s() - cached.tried_s >= RETRY_S:
                    try:
                        status, found = await web.fetch(what, url, ca_pem)
                        if status != 200:
                            raise web.failure(
                                what, f"the response has the status {status}; check the auth method's URL"
                            )
                        cached.value, cached.fetched_s = await in_thread(read, found), now_s()
                    except Unavailable as error:
                        cached.problem = error.message
                    cached.tried_s = now_s()
        if now_s() - cached.fetched_s >= USABLE_S:
            raise Unavailable(cached.problem, retry_after_s=RETRY_S)
        value: T = cached.value
        return value


def _discovery(base: str, document: dict[str, Any]) -> Discovery:
    """Raises: Unavailable."""
    urls = {name: document.get(name) or "" for name in Discovery._fields[:-1]}
    least = "https:" if base.startswith("https:") else "http"
    for name, url in urls.items():
        is_valid = isinstance(url, str) and is_web_url(url) and url.startswith(least)
        if not is_valid and (url or name in ("issuer", "jwks_uri")):
            raise web.failure("discovery document", f"its {name} is not an {least.rstrip(':')} URL")
    if urls["issuer"].rstrip("/") != base:
        raise web.failure(
            "discovery document", "its issuer differs from the OIDCDiscoveryURL of the auth method"
        )
    ways = document.get("token_endpoint_auth_methods_supported")
    names = ("client_secret_basic", "client_secret_post")
    posts = tuple(name == names[1] for name in names if isinstance(ways, list) and name in ways)
    return Discovery(**urls, posts_secret=posts or (False,))
