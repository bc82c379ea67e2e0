"""The public documents with which other programs verify the identities of tasks."""

from contextlib import suppress

from starlette.responses import JSONResponse, Response

from daemon.api.variables import ISSUER_GET, ROOT_KEY_LIST
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.model.errors import NotFound, Unavailable
lazy from daemon.server.variables.tokens import jwks

JWKS = "/.well-known/jwks.json"
#: programs may keep the keys for a minute; a key that an operator asks for signs at once.
_CACHED = {"Cache-Control": "max-age=60"}


@route(ROOT_KEY_LIST, f"GET {JWKS}")
async def keys(exchange: Exchange) -> Response:
    """The public keys that verify the identities of tasks."""
    answer = await exchange.ask(ROOT_KEY_LIST, allow_stale=True)
    if not answer.keys:
        # programs that verify identities fetch the keys when they are set up, before any task needs one
        with suppress(Unavailable):
            answer = await exchange.ask(ROOT_KEY_LIST, allow_stale=False, ensure=True)
    return JSONResponse(jwks(answer.keys), headers=_CACHED)


@route(ISSUER_GET)
async def discovery(exchange: Exchange) -> Response:
    """The OIDC discovery document, if the servers have an `oidc_issuer`."""
    issuer = (await exchange.look_up(ISSUER_GET, allow_stale=True)).issuer
    if not issuer:
        raise NotFound("OIDC discovery is off; `server { oidc_issuer = URL }` on the servers turns it on")
    document = {
        "issuer": issuer,
        "jwks_uri": issuer.rstrip("/") + JWKS,
        "id_token_signing_alg_values_supported": ["RS256"],
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
    }
    return JSONResponse(document, headers=_CACHED)
