"""ACL.*: logins, which exchange the proof of an identity provider for an ACL token."""

import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib import import_module
from typing import Any

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.security.login import SealedAuthMethod
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, Parts
lazy from daemon.server.login.bindings import identity_of, token_for
lazy from daemon.server.login.oidc import Oidc
lazy from daemon.server.login.providers import Providers

log = logging.getLogger("encamp.login")

#: logins in progress for one auth method; a slow provider delays only its own.
AT_ONCE = 64
#: no login succeeds while the region has so many tokens: one valid JWT can be used any number of times.
TOKENS_MAX = 200_000


class LoginEndpoints(Endpoints):
    """Handlers that anybody may call."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._running: Counter[str] = Counter()
        #: made for the first login.
        self._verifiers: tuple[Providers, Oidc] | None = None

    @handles(api.LOGIN)
    async def login(self, request: api.LoginRequest, call: Call) -> api.TokenResponse:
        """A token for a JWT. Raises: PermissionDenied, with the reason."""
        method = self._methods.find(request.auth_method_name)
        async with self._login_slot(method, "JWT") as (providers, _):
            return await self._token(method, await providers.claims(request.login_token, method.config))

    @handles(api.OIDC_AUTH_URL)
    async def auth_url(self, request: api.AuthUrlRequest, call: Call) -> api.AuthUrlResponse:
        """The first step of an OIDC login."""
        method = self._methods.find(request.auth_method_name)
        async with self._login_slot(method, "OIDC") as (_, oidc):
            url = await oidc.auth_url(method.config, request)
        return api.AuthUrlResponse(index=method.modify_index, auth_url=url)

    @handles(api.OIDC_COMPLETE)
    async def complete(self, request: api.CompleteAuthRequest, call: Call) -> api.TokenResponse:
        """The second step. Raises: PermissionDenied, with the reason."""
        method = self._methods.find(request.auth_method_name)
        async with self._login_slot(method, "OIDC") as (_, oidc):
            return await self._token(method, await oidc.claims(self._methods.open(method).config, request))

    @asynccontextmanager
    async def _login_slot(
        self, method: SealedAuthMethod, type_: str
    ) -> AsyncIterator[tuple[Providers, Oidc]]:
        """Check the method's type, and count a login against its limit. Yields the clients for identity providers."""
        if method.type != type_:
            raise InvalidInput(f"the auth method {method.name!r} has the type {method.type}, not {type_}")
        if self._running[method.name] >= AT_ONCE:
            raise Unavailable(
                f"{AT_ONCE} logins with {method.name!r} are in progress", busy=True, retry_after_s=1
            )
        self._running[method.name] += 1
        try:
            yield self._verifiers or await self._load()
        finally:
            self._running -= Counter([method.name])

    async def _load(self) -> tuple[Providers, Oidc]:
        # importing the libraries would block the event loop
        await in_thread(import_module, "daemon.server.login.oidc")
        providers = Providers(self._context.clock)
        self._verifiers = self._verifiers or (
            providers,
            Oidc(self._context, self._tokens.encrypter, providers),
        )
        return self._verifiers

    async def _token(self, method: SealedAuthMethod, claims: dict[str, Any]) -> api.TokenResponse:
        acl = self._context.state.acl
        if self._methods.find(method.name).modify_index != method.modify_index:
            raise Unavailable(f"the auth method {method.name!r} has changed during the login; try again")
        if len(acl.tokens) >= TOKENS_MAX:
            raise Unavailable(
                f"this region has {TOKENS_MAX} tokens; logins work again when some have been deleted"
            )
        if method.config.verbose_logging:
            log.info("the auth method %s has verified these claims: %.8000r", method.name, claims)
        token = token_for(method, acl.binding_rules.values(), identity_of(method.config, claims), acl)
        expires_ns = self._context.clock.wall_ns() + method.max_token_ttl_ns
        token = await self._tokens.create(replace(token, expiration_time_ns=expires_ns))
        return api.TokenResponse(index=token.modify_index, token=self._tokens.shown(token))
