"""Reads the body of a request within limits, and writes that of an answer."""

from __future__ import annotations

import asyncio
import gzip
from typing import Any

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.nomad_json.write import to_nomad

#: the largest JSON body of a request, and the time in which it must arrive.
BODY_BYTES_MAX = 4 * 2**20
BODY_S = 30.0
#: smaller answers are not worth compressing.
_GZIP_BYTES_MIN = 1400


async def read_body(request: Request, bytes_max: int) -> bytes:
    """The whole body. Raises: HttpError; ClientDisconnect."""
    body = bytearray()
    try:
        async with asyncio.timeout(BODY_S):
            async for chunk in request.stream():
                body += chunk
                if len(body) > bytes_max:
                    raise HttpError(413, f"the body of this request may have at most {bytes_max} bytes")
    except TimeoutError:
        raise HttpError(408, f"the body of the request did not arrive within {BODY_S:g} s") from None
    return bytes(body)


def json_response(exchange: Exchange, value: Any, status: int = 200) -> Response:
    """An answer with Nomad's JSON of a value."""
    body, headers = msgspec.json.encode(to_nomad(value)), {}
    if exchange.query.get("pretty", "0") != "0":
        body = msgspec.json.format(body, indent=4) + b"\n"
    if len(body) >= _GZIP_BYTES_MIN and "gzip" in exchange.connection.headers.get("accept-encoding", ""):
        body, headers = (
            gzip.compress(body, 1, mtime=0),
            {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"},
        )
    return Response(body, status, headers, "application/json")
