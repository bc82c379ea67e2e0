"""Forwards queries unchanged to the machine's name servers."""

from __future__ import annotations

import asyncio
import socket
from contextlib import closing
from pathlib import Path

from daemon.node.network.etc import read_resolver

RESOLVER = Path("/etc/resolv.conf")
_PORT = 53
_TIMEOUT_S = 3.0
#: as in the C library.
_SERVERS_MAX = 3
#: for how long a server that has not answered is asked last.
_PENALTY_S = 30.0
#: SERVFAIL, NOTIMP and REFUSED: the next server may know (RFC 1034, 5.3.3).
_TRY_NEXT = (2, 4, 5)
_HEADER_SIZE = 12


class Upstream:
    """The upstream name servers of the node."""

    def __init__(self) -> None:
        #: server -> until when it is asked last.
        self._penalized_until_s: dict[str, float] = {}
        #: the addresses at whose port 53 the agent itself answers; the machine's resolver may name them.
        self.own: set[str] = set()

    async def forward(self, query: bytes, *, is_stream: bool) -> bytes | None:
        """The first useful answer, else the last failure; None when no server answers."""
        try:
            listed = read_resolver(RESOLVER.read_text(errors="replace")).servers[:_SERVERS_MAX]
        except OSError:
            return None
        servers = [each for each in listed if each not in self.own]
        now_s = asyncio.get_running_loop().time()
        self._penalized_until_s = {each: at for each, at in self._penalized_until_s.items() if at > now_s}
        failure = None
        for server in sorted(servers, key=self._penalized_until_s.__contains__):
            try:
                async with asyncio.timeout(_TIMEOUT_S):
                    answer = await (_over_tcp if is_stream else _over_udp)(server, query)
            except (OSError, EOFError):
                self._penalized_until_s[server] = now_s + _PENALTY_S
                continue
            if len(answer) >= _HEADER_SIZE:
                if answer[3] & 0xF not in _TRY_NEXT:
                    return answer
                failure = answer
        return failure


async def _over_udp(server: str, query: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    # a new port for each query, so that nobody can guess where to send a forged answer
    with socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.setblocking(False)
        await loop.sock_connect(udp, (server, _PORT))
        await loop.sock_sendall(udp, query)
        return await loop.sock_recv(udp, 65535)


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
