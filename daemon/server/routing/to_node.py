"""Forwards requests that a node must answer (logs, files, exec, restart ...) to that node.

The agent's own node is called directly; any other node over the connection that it keeps to this server. A node that is
connected to another server is reached through the leader, which knows the server of each node.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Protocol

import msgspec

from daemon.api import catalog as api
from daemon.api.catalog import OPERATIONS
from daemon.api.operation import Operation
from daemon.model.errors import NotFound, Unavailable
from daemon.rpc.dispatch import Caller, Dispatcher
from daemon.rpc.peer import Peer
from daemon.rpc.stream import Stream, splice
from daemon.rpc.timeouts import TO_NODE_CALL_S
from daemon.server.cluster.peers import Connection, ToLeader
from daemon.server.endpoints.allocs import AllocEndpoints
from daemon.server.nodes.connections import NodeConnections
from daemon.server.queries import resolve
from daemon.state.state import State


class LocalNode(Protocol):
    """The node role of this agent."""

    @property
    def node_id(self) -> str:
        """Its id."""

    @property
    def handlers(self) -> dict[str, Callable[..., Awaitable[Any]]]:
        """Handlers by method name: `(request)` or, for streams, `(request, stream)`."""


class NodeRouter:
    """Registers itself for every method whose target is a node."""

    def __init__(
        self, state: State, allocs: AllocEndpoints, links: NodeConnections, leader: ToLeader
    ) -> None:
        self._state = state
        self._allocs = allocs
        self._links = links
        self._leader = leader
        self.local: LocalNode | None = None

    async def _way(self, node_id: str, caller: Caller) -> Peer | Connection:
        """The connection over which a node is called: its own to this server, or the one to the leader.

        Raises: Unavailable.
        """
        try:
            return self._links.peer(node_id)
        except Unavailable:
            leader = None if caller.is_server else await self._leader()
            if leader is None:
                raise
            return leader

    def register_in(self, dispatcher: Dispatcher) -> None:
        """Register a handler for every method of nodes."""
        for method in OPERATIONS.values():
            if method.target == "node" and method.stream:
                dispatcher.serve_stream(method, self._stream_handler(method))
            elif method.target == "node":
                dispatcher.serve(method, partial(self.call, method))

    def _target(self, method: Operation[Any, Any], request: Any) -> tuple[str, Any]:
        """(node id, the request with the full id)."""
        if method is api.NODE_STATS:
            return resolve(self._state, "nodes", request.id, "node"), request
        alloc = self._allocs.find(request.id)
        node = self._state.node(alloc.node_id)
        if node is None:
            raise NotFound(f"node {alloc.node_id} of allocation {alloc.id} is gone, and its files with it")
        return alloc.node_id, msgspec.structs.replace(request, id=alloc.id)

    async def call(self, method: Operation[Any, Any], request: Any, caller: Caller) -> Any:
        """The answer of the node that the request is about."""
        node_id, request = self._target(method, request)
        if self.local is not None and self.local.node_id == node_id:
            return await self.local.handlers[method.name](request)
        way = await self._way(node_id, caller)
        return await way.call(method, request, timeout_s=TO_NODE_CALL_S)

    def _stream_handler(
        self, method: Operation[Any, Any]
    ) -> Callable[[Any, Stream, Caller], Awaitable[None]]:
        async def handle(request: Any, stream: Stream, caller: Caller) -> None:
            node_id, request = self._target(method, request)
            if self.local is not None and self.local.node_id == node_id:
                await self.local.handlers[method.name](request, stream)
                return
            way = await self._way(node_id, caller)
            async with way.stream(method, request) as remote:
                await splice(stream, remote)

        return handle
