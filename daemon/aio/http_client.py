"""One HTTP request on a connection of its own, with a limit on the size of the answer. The caller sets the deadline."""

import asyncio
import ssl
from collections.abc import AsyncGenerator, Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

import h11

_PIECE = 1 << 16


class Response(NamedTuple):
    """A complete answer. `location`: where a redirect leads."""

    status: int
    body: bytes
    location: str = ""


async def read_response(
    connection: h11.Connection, reader: asyncio.StreamReader, *, bytes_max: int
) -> AsyncGenerator[h11.Response | h11.InformationalResponse | bytes]:
    """The head of the final response, then the pieces of its body. A switch to another protocol (101) is final.

    Raises: OSError; OverflowError, after `bytes_max`; h11.ProtocolError.
    """
    received = 0
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            data = await reader.read(_PIECE)
            received += len(data)
            if received > bytes_max:
                raise OverflowError(f"the response is larger than {bytes_max} bytes")
            connection.receive_data(data)
        elif isinstance(event, h11.Response | h11.InformationalResponse):
            if event.status_code == 101 or event.status_code >= 200:
                yield event
        elif isinstance(event, h11.Data):
            yield bytes(event.data)
        else:
            return  # the end of the message or of the connection, or PAUSED, which h11 would repeat for ever


async def exchange(
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes,
    *,
    bytes_max: int,
    tls: ssl.SSLContext | None,
    server_name: str = "",
) -> Response:
    """Send a request, without its empty headers. `tls`: for an https URL.

    Raises: OSError; OverflowError, for a larger answer; h11.ProtocolError and ValueError, which may quote headers.
    """
    parts = urlsplit(url)
    own = {
        "Host": parts.netloc,
        "Connection": "close",
        "Content-Length": "" if method == "GET" else str(len(body)),
    }
    request = h11.Request(
        method=method,
        target=(parts.path or "/") + (f"?{parts.query}" if parts.query else ""),
        headers=[each for each in (own | dict(headers)).items() if each[1]],
    )
    named = {"server_hostname": server_name} if tls and server_name else {}
    reader, writer = await asyncio.open_connection(
        parts.hostname,
        parts.port or (443 if tls else 80),
        ssl=tls,
        **named,  # type: ignore[arg-type]
    )
    try:
        connection = h11.Connection(h11.CLIENT)
        for sent in (request, h11.Data(data=body), h11.EndOfMessage()):
            writer.write(connection.send(sent) or b"")
        status, location, content = 0, b"", bytearray()
        async for part in read_response(connection, reader, bytes_max=bytes_max):
            if isinstance(part, bytes):
                content += part
            else:
                status, location = part.status_code, dict(part.headers).get(b"location", b"")
        return Response(status, bytes(content), location.decode("latin-1"))
    finally:
        writer.transport.abort()
