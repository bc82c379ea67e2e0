"""Streams of the engine (logs, wait, pull, exec) as plain sockets on the driver's loop.

Theory: the Docker SDK reads such streams in blocking threads, so each container would need a thread. The answer to an
HTTP/1.0 request has no chunks and ends with the connection, so a few lines are enough to read it. Closing the socket
cancels the engine's work for it, for example a pull.

Not here: requests with one short answer; they use the SDK (plugins.docker_driver.engine).
"""

import asyncio
import json
import os
import re
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from plugins.driver import DriverError
from plugins.tls import client_context

DEFAULT_ENDPOINT: Final = "unix:///var/run/docker.sock"
CONNECT_TIMEOUT_S: Final = 5.0
MAX_HEAD_BYTES: Final = 65_536
MAX_ERROR_BYTES: Final = 65_536
READ_BYTES: Final = 65_536
MAX_LINE_BYTES: Final = 2**20
MAX_OBJECT_BYTES: Final = 64 * 2**20
#: how long the body of an error may take after its header.
REASON_TIMEOUT_S: Final = 5.0
_LENGTH: Final = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)


class EngineDown(DriverError):
    """The engine does not answer. Until it does, the state of the task is unknown."""

    def __init__(self, message: str) -> None:
        super().__init__(message, recoverable=True)


class EngineError(DriverError):
    """The engine refused; `status` is the HTTP status."""

    def __init__(self, message: str, *, status: int, recoverable: bool = False) -> None:
        super().__init__(message, recoverable=recoverable)
        self.status = status


class Address(msgspec.Struct, frozen=True, kw_only=True):
    """Where the engine listens, and the certificates for the connection."""

    url: str = DEFAULT_ENDPOINT
    ca: str = ""
    cert: str = ""
    key: str = ""

    @property
    def socket_path(self) -> str:
        """The path of a unix socket; empty for TCP."""
        return self.url.removeprefix("unix://") if self.url.startswith("unix://") else ""

    @property
    def has_tls(self) -> bool:
        """True when certificates were given."""
        return bool(self.ca or self.cert or self.key)


def default_endpoint() -> str:
    """DOCKER_HOST where it is set, else the usual socket."""
    return os.environ.get("DOCKER_HOST") or DEFAULT_ENDPOINT


class Upload(NamedTuple):
    """The body of a request that is too large for the memory."""

    content_type: str
    size: int
    pieces: AsyncIterator[bytes]


class EngineStream:
    """One answer of the engine: `status` and a body to read until it ends."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, status: int) -> None:
        self.reader = reader
        self.writer = writer
        self.status = status

    async def read(self) -> bytes:
        """The next bytes; empty at the end. Raises EngineDown when the connection breaks."""
        try:
            return await self.reader.read(READ_BYTES)
        except OSError as error:
            raise EngineDown("the connection to the Docker engine broke") from error

    async def feed(self, chunks: AsyncIterator[bytes]) -> None:
        """Send input to an upgraded stream, and then tell that no more comes; waits when the engine is slow."""
        async for chunk in chunks:
            try:
                self.writer.write(chunk)
                await self.writer.drain()
            except OSError as error:
                raise EngineDown("the connection to the Docker engine broke") from error
        with suppress(OSError):
            if self.writer.can_write_eof():
                self.writer.write_eof()

    async def read_all(self, limit: int = MAX_ERROR_BYTES) -> bytes:
        """The body up to `limit` bytes."""
        parts: list[bytes] = []
        size = 0
        while size < limit and (chunk := await self.read()):
            parts.append(chunk)
            size += len(chunk)
        return b"".join(parts)[:limit]

    async def json(self) -> dict[str, Any]:
        """The body as one JSON object. Raises EngineDown if it is cut off."""
        return _object(await self.read_all(MAX_OBJECT_BYTES))

    async def json_lines(self) -> AsyncIterator[dict[str, Any]]:
        """The JSON objects of a stream with one object in each line."""
        rest = b""
        while chunk := await self.read():
            *lines, rest = (rest + chunk).split(b"\n")
            if len(rest) > MAX_LINE_BYTES:
                raise EngineDown(f"the Docker engine sent a line of over {MAX_LINE_BYTES} bytes")
            for line in lines:
                if line.strip():
                    yield _object(line)
        if rest.strip():
            yield _object(rest)


def _object(line: bytes) -> dict[str, Any]:
    try:
        found = json.loads(line)
    except ValueError as error:
        raise EngineDown(f"the Docker engine sent invalid JSON: {line[:100]!r}") from error
    return found if isinstance(found, dict) else {}


@asynccontextmanager
async def open_stream(
    address: Address,
    method: str,
    path: str,
    *,
    query: Mapping[str, str | int] | None = None,
    headers: Mapping[str, str] | None = None,
    body: Mapping[str, Any] | Upload | None = None,
    upgrade: bool = False,
    answer_timeout_s: float | None = 60.0,
) -> AsyncIterator[EngineStream]:
    """Open a stream and yield it; the socket is closed at the end of the block.

    `answer_timeout_s`: timeout for the answer's header; None for requests whose header comes only with the expected
    event.
    Raises: EngineDown when there is no answer, EngineError when the engine refuses.
    """
    # without an API version, so that the engine uses its own
    path = quote(path) + (f"?{urlencode(query)}" if query else "")
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            reader, writer = await _connect(address)
    except (OSError, TimeoutError) as error:
        raise EngineDown(unreachable(address)) from error
    try:
        await _send(writer, method, path, headers or {}, body, upgrade)
        try:
            async with asyncio.timeout(answer_timeout_s):
                await writer.drain()
                head = await reader.readuntil(b"\r\n\r\n")
                status = _status(head)
        except (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError) as error:
            raise EngineDown(
                f"the Docker engine at {address.url} did not respond to {method} {path}"
            ) from error
        stream = EngineStream(reader, writer, status)
        if status >= 400:
            raise refusal(status, await _reason(stream, head))
        yield stream
    finally:
        # close() would wait for the engine to read input that an ended command no longer takes
        writer.transport.abort()
        with suppress(OSError):
            await writer.wait_closed()


async def _connect(address: Address) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if address.socket_path:
        return await asyncio.open_unix_connection(address.socket_path, limit=MAX_HEAD_BYTES)
    parts = urlsplit(address.url)
    host, secure = parts.hostname or "127.0.0.1", address.has_tls or parts.scheme == "https"
    context: ssl.SSLContext | None = None
    if secure:
        context = client_context(ca_file=address.ca)
        if address.cert:
            context.load_cert_chain(address.cert, address.key or None)
    port = parts.port or (2376 if secure else 2375)
    return await asyncio.open_connection(host, port, ssl=context, limit=MAX_HEAD_BYTES)


async def _send(
    writer: asyncio.StreamWriter,
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: Mapping[str, Any] | Upload | None,
    upgrade: bool,
) -> None:
    if not isinstance(body, Upload):
        payload = json.dumps(body).encode() if body is not None else b""
        writer.write(_head(method, path, headers, "application/json", len(payload), upgrade) + payload)
        return
    writer.write(_head(method, path, headers, body.content_type, body.size, upgrade))
    async for piece in body.pieces:
        try:
            writer.write(piece)
            await writer.drain()
        except OSError:
            return  # the engine has refused the request, and its answer says why


def _head(
    method: str, path: str, headers: Mapping[str, str], content_type: str, size: int, upgrade: bool
) -> bytes:
    lines = [f"{method} {path} HTTP/{'1.1' if upgrade else '1.0'}", "Host: docker"]
    if upgrade:
        lines += ["Connection: Upgrade", "Upgrade: tcp"]
    if size or method == "POST":
        lines += [f"Content-Type: {content_type}", f"Content-Length: {size}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return ("\r\n".join(lines) + "\r\n\r\n").encode()


async def _reason(stream: EngineStream, head: bytes) -> bytes:
    """The body of an error. The engine may keep the connection open, so the length or a timeout ends it."""
    length = _LENGTH.search(head)
    try:
        async with asyncio.timeout(REASON_TIMEOUT_S):
            return await stream.read_all(min(int(length[1]), MAX_ERROR_BYTES) if length else MAX_ERROR_BYTES)
    except TimeoutError:
        return b""


def _status(head: bytes) -> int:
    parts = head.split(b" ", 2)
    if len(parts) < 2 or not parts[0].startswith(b"HTTP/") or not parts[1].isdigit():
        raise EngineDown(f"the server at the Docker endpoint does not speak HTTP: {head[:60]!r}")
    return int(parts[1])


def line_error(line: Mapping[str, Any]) -> str:
    """The error in one line of a progress stream; empty: none. Newer engines omit `error`."""
    return str((line.get("errorDetail") or {}).get("message") or line.get("error") or "")


def refusal(status: int, body: bytes) -> EngineError:
    """The engine's error answer as an exception with its own words."""
    text = body.decode(errors="replace").strip()
    with suppress(ValueError):
        found = json.loads(body)
        if isinstance(found, dict) and found.get("message"):
            text = str(found["message"])
    return EngineError(
        text or f"the Docker engine returned {status}", status=status, recoverable=status >= 500
    )


def unreachable(address: Address) -> str:
    """The message for an engine that cannot be reached."""
    return f"cannot reach the Docker engine at {address.url}; is dockerd running, and may this agent connect?"
