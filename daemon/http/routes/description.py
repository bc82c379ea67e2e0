"""The API's description of itself."""

from typing import Any

from daemon.http.exchange import Exchange
from daemon.http.openapi import describe
from daemon.http.route import ROUTES, route
lazy from encamp import __version__


@route(None, "GET /v1/openapi.json")
async def openapi(_: Exchange) -> dict[str, Any]:
    """The OpenAPI description of all routes. Only in encamp."""
    return describe(ROUTES, __version__)
