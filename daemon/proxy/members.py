"""The listeners of the allocations, which follow the table."""

import asyncio
import itertools
import logging
import socket
from functools import partial

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.proxy import sockets
from daemon.proxy.connections import Connections
from daemon.proxy.routes import Routes
from daemon.proxy.table import Listener, Member, Report, Table

log = logging.getLogger("encamp.proxy")

#: connections of one listener. Further ones wait in the kernel's queue, and other listeners are not affected.
CONNECTIONS_MAX = 8192
_ACCEPT_RETRY_S = 0.5
#: connections accepted in one turn of the event loop. Caddy 2.6 dials for each waiting request, and hangs up when
#: another connection has served it. A proxy that accepts more slowly than it relays finds only abandoned connections.
_ACCEPT_BATCH = 64


class _Running:
    """One allocation's listeners and connections."""

    def __init__(self, alloc_id: str, member: Member, routes: Routes) -> None:
        """Raises: OSError, with a message for the job's owner."""
        self.member = member
        self.network = sockets.Namespace(member.network)
        self.connections = Connections(alloc_id, self.network, routes)
        self._scope = Scope(alloc_id, on_failure=lambda name, error: log.error("%s", name, exc_info=error))
        self._sockets: list[socket.socket] = []
        for listener in member.listeners:
            try:
                self._sockets.append(self.network.listen(listener.host, listener.port))
            except OSError as error:
                self._release()
                raise OSError(
                    f"cannot listen on {listener.host}:{listener.port}: {error.strerror}"
                ) from error
        for listener, sock in zip(member.listeners, self._sockets, strict=True):
            self._scope.keep("listener", partial(self._accept, listener, sock), str(listener.port))

    async def _accept(self, listener: Listener, sock: socket.socket) -> None:
        loop, room = asyncio.get_running_loop(), asyncio.Semaphore(CONNECTIONS_MAX)
        for number in itertools.count(1):
            await room.acquire()
            try:
                client, _ = await loop.sock_accept(sock)
            except OSError as error:
                # no file descriptor is left, or the client has given up
                log.warning("cannot accept a connection on port %d: %s", listener.port, error)
                room.release()
                await asyncio.sleep(_ACCEPT_RETRY_S)
                continue
            task = self._scope.spawn(self.connections.serve(listener, client), "connection")
            task.add_done_callback(lambda _: room.release())
            # a queue full of new connections must not keep the established ones waiting
            if not number % _ACCEPT_BATCH:
                await asyncio.sleep(0)

    async def close(self) -> None:
        """Reset all connections, and stop listening."""
        await self._scope.close()
        self._release()

    def _release(self) -> None:
        for sock in self._sockets:
            sock.close()
        self.network.close()


class Members:
    """All allocations that the proxy serves. Calls must not overlap."""

    def __init__(self) -> None:
        self._table = Table()
        self._routes = Routes()
        self._running: dict[str, _Running] = {}
        self._problems: dict[str, str] = {}

    async def load(self, table: Table) -> None:
        """Follow a new table. Allocations that stay keep their connections, except to dismissed instances."""
        if 0 < table.index < self._table.index:
            # a new agent begins with the stored table, which is stale if the disk was full
            last = self._table
            table = replace(
                table, index=last.index, intentions=last.intentions, roots=last.roots, root_id=last.root_id
            )
        self._table = table
        self._routes.update(table)
        for alloc_id, each in list(self._running.items()):
            if table.members.get(alloc_id) != each.member or not each.network.is_at(each.member.network):
                await self._running.pop(alloc_id).close()
        self._problems = {}
        for alloc_id, member in table.members.items():
            if alloc_id not in self._running:
                try:
                    self._running[alloc_id] = _Running(alloc_id, member, self._routes)
                except OSError as error:
                    self._problems[alloc_id] = str(error)

    def report(self, *, with_traffic: bool) -> Report:
        """The answer for the agent."""
        running = self._running.values() if with_traffic else ()
        traffic = tuple(row for each in running for row in each.connections.traffic())
        return Report(problems=self._problems, traffic=traffic, takes_table=True)
