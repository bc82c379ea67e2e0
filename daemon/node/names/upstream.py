"""Passes queries on to the name servers of the machine, byte for byte."""

from __future__ import annotations

import asyncio
import socket
from contextlib import closing, suppress
from pathlib import Path

from daemon.node.network.etc import name_servers

RESOLVER = Path("/etc/resolv.conf")
_PORT = 53
_ANSWER_S = 3.0
#: as in the C library.
_SERVERS_MAX = 3


async def ask_upstream(query: bytes, *, is_stream: bool) -> bytes | None:
    """The first answer; None when no server gives one."""
    try:
        servers = name_servers(RESOLVER.read_text(errors="replace"))
    except OSError:
        return None
    for server in servers[:_SERVERS_MAX]:
        with suppress(OSError, EOFError, UnicodeError):
            async with asyncio.timeout(_ANSWER_S):
                return await (_over_tcp if is_stream else _over_udp)(server, query)
    return None


async def _over_udp(server: str, query: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    # a new port for each query, so that nobody can guess where to send a forged answer
    with socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.setblocking(False)
        await loop.sock_connect(asking, (server, _PORT))
        await loop.sock_sendall(asking, query)
        return await loop.sock_recv(asking, 65535)


async def _over_tcp(server: str, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(server, _PORT)
    with closing(writer):
        await write_message(writer, query)
        return await read_message(reader)


async def read_message(reader: asyncio.StreamReader) -> bytes:
    """One message from a stream, where its length comes first. Raises: EOFError, OSError."""
    return await reader.readexactly(int.from_bytes(await reader.readexactly(2)))


async def write_message(writer: asyncio.StreamWriter, message: bytes) -> None:
    """Send one message on a stream. Raises: OSError."""
    writer.write(len(message).to_bytes(2) + message)
    await writer.drain()
