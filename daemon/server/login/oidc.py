"""The authorization code flow of OpenID Connect, with state, nonce and PKCE.

Theory: the servers remember nothing between the two steps, so unfinished logins use no memory and survive an election.
The `state` is a random seed and a deadline, encrypted with a root key and bound to the auth method, the redirect URI
and the caller's own nonce. The ID token's nonce and the PKCE verifier follow from the seed. So whoever sees the
browser's URLs cannot finish the login, and the provider accepts each code only once.
Source: OpenID Connect Core 1.0, section 3.1; RFC 7636.
"""

import hashlib
import json
import re
from base64 import b64decode, b64encode
from functools import partial
from typing import Any
from urllib.parse import quote_plus, urlencode

from msgspec.structs import replace

from daemon.api.login import AuthUrlRequest, CompleteAuthRequest
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.security.acl import Sealed
from daemon.model.security.login import ANY, AuthConfig
from daemon.server.context import ServerContext
from daemon.server.login import web
from daemon.server.login.providers import Discovery, Providers, ca_of
from daemon.server.login.verify import refuse
from daemon.server.variables.encrypter import Encrypter
from daemon.server.variables.tokens import base64url

#: the time between the two steps.
LOGIN_S = 600
_CHARS_MAX = 8192
_LOOPBACK_PORT = re.compile(r"\A(http://(?:localhost|127\.0\.0\.1|\[::1\])):[0-9]{1,5}(?=/|\Z)")
_ERROR_CODE = re.compile(r"[a-z_]{1,40}")


class Oidc:
    """The two steps of a login."""

    def __init__(self, context: ServerContext, encrypter: Encrypter, providers: Providers) -> None:
        self._context = context
        self._encrypter = encrypter
        self._providers = providers

    async def auth_url(self, config: AuthConfig, request: AuthUrlRequest) -> str:
        """The page on which the user logs in. Raises: InvalidInput, Unavailable."""
        bound_to = _bound_to(config, request)
        provider = await self._discover(config)
        seed = self._context.ids.secret(16).hex()
        until_ns = self._context.clock.now_ns() + LOGIN_S * NS_PER_S
        sealed = self._encrypter.seal_secret("oidc", bound_to, f"{seed} {until_ns}")
        query = {
            "response_type": "code",
            "client_id": config.oidc_client_id,
            "redirect_uri": request.redirect_uri,
            "scope": " ".join(dict.fromkeys(("openid", *config.oidc_scopes))),
            "state": f"{sealed.key_id}.{base64url(sealed.data)}",
            "nonce": _hashed(f"nonce {seed}"),
        }
        if config.oidc_enable_pkce:
            query |= {"code_challenge": _hashed(_hashed(f"verifier {seed}")), "code_challenge_method": "S256"}
        page = provider.authorization_endpoint
        return f"{page}{'&' if '?' in page else '?'}{urlencode(query)}"

    async def claims(self, config: AuthConfig, request: CompleteAuthRequest) -> dict[str, Any]:
        """The user's claims. `config`: with the client secret. Raises: PermissionDenied, InvalidInput, Unavailable."""
        seed = self._seed(_bound_to(config, request), request.state)
        if not 0 < len(request.code) <= _CHARS_MAX:
            raise InvalidInput(f"the code must have 1 to {_CHARS_MAX} characters")
        provider = await self._discover(config)
        if request.iss not in ("", provider.issuer):
            refuse("the code comes from another identity provider")
        tokens = await _redeem(config, provider, request, seed)
        client = config.oidc_client_id
        expected = replace(config, bound_audiences=(client,), bound_issuer=(provider.issuer,))
        claims = await self._providers.claims(tokens["id_token"], expected)
        audiences = claims["aud"] if isinstance(claims["aud"], list) else [claims["aud"]]
        accepted = config.bound_audiences or (ANY,)
        if claims.get("azp", client) != client or {ANY, *audiences}.isdisjoint(accepted):
            refuse("the ID token's audience (aud, azp) is not one that the auth method accepts")
        if config.bound_issuer and provider.issuer not in config.bound_issuer:
            refuse("the ID token's issuer (iss) is not one that the auth method accepts")
        if claims.get("nonce") != _hashed(f"nonce {seed}"):
            refuse("the ID token belongs to another login (nonce)")
        if not claims.get("sub") or "exp" not in claims:
            refuse("the ID token lacks sub or exp")
        if config.oidc_disable_user_info or not provider.userinfo_endpoint:
            return claims
        bearer = f"Bearer {tokens.get('access_token')}"
        status, more = await web.fetch(
            "user info",
            provider.userinfo_endpoint,
            ca_of(config),
            authorization=bearer,
            read_jwt=partial(self._signed_user_info, config, provider),
        )
        if status != 200:
            raise web.failure(
                "user info", f"the response has the status {status}; OIDCDisableUserInfo skips it"
            )
        if more.get("sub") != claims["sub"]:
            refuse("the provider's user info is about another user (sub)")
        return more | claims

    async def _signed_user_info(self, config: AuthConfig, provider: Discovery, token: str) -> dict[str, Any]:
        """It need not have times, an issuer or an audience, but those that it has must be right (Core, 5.3.2)."""
        unbound = replace(
            config,
            bound_audiences=(),
            bound_issuer=(),
            jwks_url=provider.jwks_uri,
            jwks_ca_cert=ca_of(config),
        )
        claims = await self._providers.claims(token, unbound, is_timed=False)
        audience = claims.get("aud", config.oidc_client_id)
        is_ours = config.oidc_client_id in (audience if isinstance(audience, list) else [audience])
        if not is_ours or claims.get("iss", provider.issuer) != provider.issuer:
            refuse("the provider's user info has another issuer (iss) or audience (aud)")
        return claims

    async def _discover(self, config: AuthConfig) -> Discovery:
        provider = await self._providers.discover(config)
        if not provider.authorization_endpoint or not provider.token_endpoint:
            raise web.failure(
                "discovery document", "it has no endpoints for logins; use a method of the type JWT"
            )
        return provider

    def _seed(self, bound_to: str, state: str) -> str:
        key_id, _, data = state[:_CHARS_MAX].partition(".")
        try:
            sealed = Sealed(
                key_id=key_id, data=b64decode(data, altchars=b"-_", padded=False, ignorechars=b"")
            )
            seed, until_ns = self._encrypter.open_secret("oidc", bound_to, sealed).split()
        except ValueError, Unavailable:
            refuse("the state does not belong to this login; run `encamp login` again")
        if self._context.clock.now_ns() > int(until_ns):
            refuse(f"it began more than {LOGIN_S // 60} minutes ago; run `encamp login` again")
        return seed


async def _redeem(
    config: AuthConfig, provider: Discovery, request: CompleteAuthRequest, seed: str
) -> dict[str, Any]:
    """The provider's tokens for a code."""
    client, secret = config.oidc_client_id, config.oidc_client_secret
    form = {"grant_type": "authorization_code", "code": request.code, "redirect_uri": request.redirect_uri}
    if config.oidc_enable_pkce:
        form["code_verifier"] = _hashed(f"verifier {seed}")
    basic = "Basic " + b64encode(f"{quote_plus(client)}:{quote_plus(secret)}".encode()).decode()
    in_form = {"client_id": client, "client_secret": secret} if secret else {"client_id": client}
    # the way is registered for each client (Core, 9). A provider that refuses the client has not used up the code
    for posts in provider.posts_secret if secret else (True,):
        status, tokens = await web.fetch(
            "token endpoint",
            provider.token_endpoint,
            ca_of(config),
            authorization="" if posts else basic,
            form=form | in_form if posts else form,
        )
        if status != 401 and tokens.get("error") != "invalid_client":
            break
    if status in (400, 401, 403):
        # the provider's description may repeat the code
        error = tokens.get("error")
        said = error if isinstance(error, str) and _ERROR_CODE.fullmatch(error) else f"status {status}"
        advice = "check OIDCClientID and OIDCClientSecret" if said == "invalid_client" else "try again"
        refuse(f"the identity provider did not accept the code ({said}); {advice}")
    if status != 200 or not isinstance(tokens.get("id_token"), str):
        raise web.failure("token endpoint", f"its response (status {status}) has no ID token")
    return tokens


def _bound_to(config: AuthConfig, request: AuthUrlRequest | CompleteAuthRequest) -> str:
    """What must be the same in both steps. Raises: InvalidInput."""
    if _without_loopback_port(request.redirect_uri) not in map(
        _without_loopback_port, config.allowed_redirect_uris
    ):
        raise InvalidInput(
            f"{request.redirect_uri[:200]!r} is not among the AllowedRedirectURIs of the auth method; add it there, "
            "or use -oidc-callback-addr"
        )
    if not 0 < len(request.client_nonce) <= _CHARS_MAX:
        raise InvalidInput(f"the client nonce must have 1 to {_CHARS_MAX} characters")
    return json.dumps(
        [request.auth_method_name, config.oidc_discovery_url, request.redirect_uri, request.client_nonce]
    )


def _without_loopback_port(uri: str) -> str:
    """A command listens on whichever port is free, so any port matches there (RFC 8252, 7.3)."""
    return _LOOPBACK_PORT.sub(r"\1", uri)


def _hashed(text: str) -> str:
    return base64url(hashlib.sha256(text.encode()).digest())
