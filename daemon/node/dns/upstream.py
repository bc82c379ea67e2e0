"""Forwards queries unchanged to the machine's name servers."""

import asyncio
import os
import socket
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from daemon.node.network.etc import read_resolver

RESOLVER = Path("/etc/resolv.conf")
_PORT = 53
_TIMEOUT_S, _SECOND_CHANCE_S = 3.0, 0.3
#: with no other server to try, the only one gets all the time that resolvers wait.
_ONLY_SERVER_S = 5.0
#: as in the C library.
_SERVERS_MAX = 3
#: for how long a server that has not answered is asked last.
_PENALTY_S = 30.0
#: SERVFAIL, NOTIMP and REFUSED: the next server may know (RFC 1034, 5.3.3).
_TRY_NEXT = (2, 4, 5)
_NXDOMAIN = 3
_HEADER_SIZE = 12


class Upstream:
    """The upstream name servers of the node."""

    def __init__(self) -> None:
        #: server -> until when it is asked last.
        self._penalized_until_s: dict[str, float] = {}
        #: the addresses at whose port 53 the agent itself answers; the machine's resolver may name them.
        self.own: set[str] = set()

    async def forward(
        self, query: bytes, chosen: Sequence[str] = (), network: str = "", *, is_stream: bool
    ) -> bytes | None:
        """The first useful answer, else the last failure; None when no server answers.

        `chosen`: in place of the machine's servers. They are asked from the namespace `network`, with its rules.
        """
        try:
            listed = chosen or read_resolver(RESOLVER.read_text(errors="replace")).servers
        except OSError:
            return None
        # as in the C library, the default is a server on this machine
        servers = [each for each in listed[:_SERVERS_MAX] or ("127.0.0.1",) if each not in self.own]
        now_s = asyncio.get_running_loop().time()
        self._penalized_until_s = {each: at for each, at in self._penalized_until_s.items() if at > now_s}
        timeout_s = _TIMEOUT_S if len(servers) > 1 else _ONLY_SERVER_S
        failure = denial = None
        # the first server may know private names that the others deny, and may only have missed one packet
        skipped = self._penalized_until_s.keys() & servers[:1]
        for server in sorted(servers, key=self._penalized_until_s.__contains__):
            if denial and server not in skipped:
                continue
            try:
                async with asyncio.timeout(_SECOND_CHANCE_S if denial else timeout_s):
                    answer = await (_over_tcp if is_stream else _over_udp)(server, query, network)
            except OSError, EOFError:
                self._penalized_until_s.setdefault(server, now_s + _PENALTY_S)
                continue
            if len(answer) < _HEADER_SIZE:
                continue
            self._penalized_until_s.pop(server, None)
            code = answer[3] & 0xF
            if code in _TRY_NEXT:
                failure = answer
            elif code == _NXDOMAIN and skipped - {server}:
                denial = answer
            else:
                return answer
        return denial or failure


async def _over_udp(server: str, query: bytes, network: str) -> bytes:
    loop = asyncio.get_running_loop()
    # a new port for each query, so that nobody can guess where to send a forged answer
    with _socket(server, socket.SOCK_DGRAM, network) as udp:
        await loop.sock_connect(udp, (server, _PORT))
        await loop.sock_sendall(udp, query)
        return await loop.sock_recv(udp, 65535)


def _socket(server: str, kind: int, network: str) -> socket.socket:
    """A socket stays in the namespace in which it was created. Raises: OSError."""
    with ExitStack() as stack:
        if network:
            home = stack.enter_context(open("/proc/thread-self/ns/net"))
            there = stack.enter_context(open(network))  # path: only the agent can write its directory
            os.setns(there.fileno(), os.CLONE_NEWNET)
            stack.callback(os.setns, home.fileno(), os.CLONE_NEWNET)
        made = socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, kind)
    made.setblocking(False)
    return made


async def _over_tcp(server: str, query: bytes, network: str) -> bytes:
    with ExitStack() as unconnected:
        tcp = unconnected.enter_context(_socket(server, socket.SOCK_STREAM, network))
        await asyncio.get_running_loop().sock_connect(tcp, (server, _PORT))
        unconnected.pop_all()
    reader, writer = await asyncio.open_connection(sock=tcp)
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
