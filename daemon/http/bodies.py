"""Reads the body of a request within limits, and writes that of an answer."""

import asyncio
import gzip
from typing import Any

import msgspec
from starlette.responses import Response

from daemon.api.access import Target
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.noted import NotedBody
from daemon.model.errors import PermissionDenied
from daemon.nomad_json.read import read_json
from daemon.nomad_json.write import to_nomad
from daemon.rpc.large import LARGE_BYTES, is_public

#: the largest JSON body of a request, and the time in which it must arrive.
BODY_BYTES_MAX = 4 * 2**20
BODY_S = 30.0
#: objects and lists, and values of any kind. A real job reaches the limit of bytes first.
OBJECTS_MAX = 100_000
VALUES_MAX = 400_000
#: a smaller body takes a few milliseconds, whatever is in it.
CHEAP_BYTES = 8 * 1024
#: large bodies that are read at once before their caller is known to have the right; others wait.
_UNJUDGED = asyncio.Semaphore(4)
#: smaller answers are not worth compressing.
_GZIP_BYTES_MIN = 1400


class _Regional(msgspec.Struct):
    """Finds the region of a submitted job, and skips all else in the body."""

    Region: str | None = None
    region: str | None = None

    def named(self) -> str:
        return self.Region or self.region or ""


class _Submission(_Regional):
    Job: _Regional | None = None
    job: _Regional | None = None


async def read_body(exchange: Exchange, bytes_max: int = BODY_BYTES_MAX) -> bytes:
    """The whole body. A large one is read only for a caller with the right to the route.

    Raises: HttpError; EncampError; ClientDisconnect.
    """
    operation = exchange.route.operation
    body = bytearray()
    chunks = exchange.connection.stream()
    if operation is None or is_public(operation):
        bytes_max = min(bytes_max, LARGE_BYTES)

    async def read_beyond(enough: int) -> None:
        async for chunk in chunks:
            body.extend(chunk)
            if len(body) > bytes_max:
                raise HttpError(413, f"the body of this request may have at most {bytes_max} bytes")
            if len(body) > enough:
                return

    try:
        async with asyncio.timeout(BODY_S):
            await read_beyond(CHEAP_BYTES)
            if len(body) <= CHEAP_BYTES:
                return bytes(body)
            try:
                await exchange.check_caller()
            except PermissionDenied:
                if not _may_name_region(exchange):
                    raise
                # the token may be valid in the region that the job names, which only the body tells
                async with _UNJUDGED:
                    await read_beyond(bytes_max)
                    if not (region := _region_in(body)):
                        raise
                    await exchange.check_caller(region)
            await read_beyond(bytes_max)
    except TimeoutError:
        raise HttpError(408, f"the body of the request did not arrive within {BODY_S:g} s") from None
    return bytes(body)


def _may_name_region(exchange: Exchange) -> bool:
    """Whether the body is a job that may name another region, in which the caller's token is valid."""
    operation = exchange.route.operation
    if operation is None or not exchange.token or exchange.query.get("region"):
        return False
    return getattr(operation.needs, "of", None) == Target("submitted job", "job")


def _region_in(body: bytearray) -> str:
    try:
        found = msgspec.json.decode(body, type=_Submission)
    except msgspec.DecodeError, ValueError, RecursionError:
        return ""
    return found.named() or (found.Job or found.job or found).named()


def json_of(text: bytes) -> Any:
    """The value of a body; None if it is empty. Raises: HttpError, InvalidInput."""
    if _has_too_many(text):
        # count again without the strings: once escapes are removed, every second part between quotes is one
        parts = text.replace(b"\\\\", b"").replace(b'\\"', b"").split(b'"', 4 * VALUES_MAX)
        if _has_too_many(b"".join(parts[::2])):
            raise HttpError(
                413, f"a body may have at most {OBJECTS_MAX} objects and lists, and {VALUES_MAX} values"
            )
    value = read_json(text) if text.strip() else None
    return NotedBody(value) if isinstance(value, dict) else value


def _has_too_many(text: bytes) -> bool:
    return text.count(b"{") + text.count(b"[") > OBJECTS_MAX or text.count(b",") > VALUES_MAX


def json_response(exchange: Exchange, value: Any, status: int = 200) -> Response:
    """An answer with Nomad's JSON of a value."""
    body = msgspec.json.encode(to_nomad(value))
    headers = {}
    if exchange.query.get("pretty", "0") != "0":
        body = msgspec.json.format(body, indent=4) + b"\n"
    if len(body) >= _GZIP_BYTES_MIN and "gzip" in exchange.connection.headers.get("accept-encoding", ""):
        body = gzip.compress(body, 1, mtime=0)
        headers = {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
    return Response(body, status, headers, "application/json")
