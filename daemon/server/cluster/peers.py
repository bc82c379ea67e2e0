"""Peers: RPC connections from this server to the others, opened on first use and kept."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from daemon.api.base import Query
from daemon.api.cluster import SERVER_STATUS, ServerStatusResponse
from daemon.api.joining import ServerPortList
from daemon.api.operation import Operation
from daemon.model.errors import EncampError, Unavailable
from daemon.model.server import ServerRecord
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.stream import Stream

#: limit of open connections; beyond it the oldest is closed, which may be to an address that is no longer in use.
KEPT_MAX = 64
#: timeout for a status request: a server that is running answers at once.
STATUS_S = 2.0


class Connection(Protocol):
    """A connection to another agent (daemon/rpc/client.py)."""

    async def start(self) -> None:
        """Begin to connect."""

    async def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a unary method."""

    async def call_raw(self, name: str, body: bytes, *, timeout_s: float = 10.0) -> bytes:
        """Like `call`, for an encoded request; the answer is encoded, too."""

    def stream[Q](self, method: Operation[Q, Any], request: Q) -> AbstractAsyncContextManager[Stream]:
        """Open a stream."""

    async def close(self) -> None:
        """Close it."""


#: the connection to the leader; None when this server leads. Raises Unavailable when it is not known.
ToLeader = Callable[[], Awaitable[Connection | None]]


#: the addresses behind configured ones: a name may stand for several servers.
Resolve = Callable[[Iterable[str]], Awaitable[tuple[str, ...]]]


async def as_they_are(addresses: Iterable[str]) -> tuple[str, ...]:
    """Where no names are used."""
    return tuple(dict.fromkeys(addresses))


class Peers:
    """Connections by address."""

    def __init__(
        self,
        connect: Callable[[str, Dispatcher], Connection] | None,
        back: Dispatcher,
        resolve: Resolve = as_they_are,
    ) -> None:
        """`back`: what the other servers may call on this one over these connections."""
        self.resolve = resolve
        self._connect = connect
        self._back = back
        self._open: dict[str, Connection] = {}

    async def at(self, address: str) -> Connection:
        """The connection to an address (`host:port`).

        Raises: Unavailable, when this server has no connections to others.
        """
        found = self._open.get(address)
        if found is not None:
            return found
        if self._connect is None or not address:
            raise Unavailable(
                f"this server has no connection to the server at {address or 'an unknown address'}",
                unsent=True,
            )
        if len(self._open) >= KEPT_MAX:
            await self._open.pop(next(iter(self._open))).close()
        connection = self._open[address] = self._connect(address, self._back)
        await connection.start()
        return connection

    async def status(self, address: str) -> ServerStatusResponse:
        """The status of the server there. Raises: EncampError, when it does not answer within STATUS_S."""
        connection = await self.at(address)
        return await connection.call(SERVER_STATUS, Query(), timeout_s=STATUS_S)

    async def listeners(self, servers: Iterable[ServerRecord]) -> tuple[ServerPortList, ...]:
        """Ask the servers where they listen."""

        async def of(server: ServerRecord) -> ServerPortList:
            try:
                gossip = (await self.status(server.rpc_address)).gossip_address
            except EncampError:
                return ServerPortList(server=server)
            addresses = server.rpc_address, gossip, server.raft_address
            return ServerPortList(server=server, listeners=tuple(filter(None, addresses)))

        return tuple(await asyncio.gather(*map(of, servers)))

    async def close(self) -> None:
        """Close all connections, newest first."""
        while self._open:
            _, connection = self._open.popitem()
            await connection.close()
