"""Departures: each server tells the leader which nodes have lost their connection to it.

Theory: in a very large cluster nodes send heartbeats less often. But when an agent dies or a link breaks, the server at
the other end of the connection knows it at once. From then on the leader waits for the node's return as long as in a
small cluster. A node that has changed its server has not left: its last heartbeat is newer than the one that the
former server names. If a message from here is lost, the missing heartbeat still counts, only later.
"""

import asyncio
import logging
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.api.access import Caller
from daemon.api.base import Empty
from daemon.api.nodes import NODES_LEFT, Departure, NodesLeftRequest
from daemon.model.errors import EncampError
from daemon.rpc.dispatch import Call, handles
from daemon.server.cluster.peers import ToLeader
from daemon.server.leader import Leader
from daemon.server.nodes.connections import NodeConnections

log = logging.getLogger("encamp.cluster")

#: how long departures are collected, and the time that the leader has for them.
WINDOW_S = 0.1
_CALL_S = 5.0


class Departures:
    """Both ends: `note` on each server, `receive` on the leader."""

    def __init__(
        self, connections: NodeConnections, connection: ToLeader, leader: Callable[[], Leader]
    ) -> None:
        self._connections = connections
        self._connection = connection
        self._leader = leader
        self._waiting: list[Departure] = []
        self._scope = Scope("departures")

    async def close(self) -> None:
        """Send nothing more."""
        await self._scope.close()

    def note(self, caller: Caller) -> None:
        """A connection to this server has ended."""
        last = self._connections.detach(caller)
        if last is None:
            return
        if not self._waiting:
            self._scope.spawn(self._report(), "tell the leader")
        self._waiting.append(Departure(node_id=caller.node_id, last=last))

    async def _report(self) -> None:
        await asyncio.sleep(WINDOW_S)
        departures, self._waiting = tuple(self._waiting), []
        try:
            connection = await self._connection()
            if connection is None:
                self._leader().nodes.expect_back(departures)
            else:
                await connection.call(NODES_LEFT, NodesLeftRequest(departures=departures), timeout_s=_CALL_S)
        except EncampError as error:
            log.info("the leader does not know that %d nodes have left: %s", len(departures), error)

    @handles(NODES_LEFT)
    async def receive(self, request: NodesLeftRequest, call: Call) -> Empty:
        """Note what another server has seen. Raises: NotLeader."""
        self._leader().nodes.expect_back(request.departures)
        return Empty()
