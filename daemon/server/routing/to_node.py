"""Forwards requests that a node must answer (logs, files, exec, restart ...) to that node.

The agent's own node is called directly; any other node over the connection that it keeps to this server. A node that is
connected to another server is reached through the leader, which knows the server of each node.
"""

import dataclasses
from typing import Any

from msgspec.structs import replace

from daemon.api.access import Caller, Role
from daemon.api.catalog import (
    OPERATIONS,
)
from daemon.api.operation import Operation
from daemon.model.alloc import Allocation
from daemon.model.errors import NotFound, Unavailable
from daemon.model.node import Node
from daemon.rpc.dispatch import Call, Connection, Dispatcher, Handler, handlers_of
from daemon.rpc.timeouts import TO_NODE_CALL_S
from daemon.server.cluster.peers import ToLeader
from daemon.server.nodes.connections import NodeConnections
from daemon.state.state import State


class NodeRouter:
    """On a server, the handler of every operation that nodes serve."""

    def __init__(self, state: State, connections: NodeConnections, leader: ToLeader) -> None:
        self._state = state
        self._connections = connections
        self._leader = leader
        self._local_id = ""
        self._local: dict[str, Handler] = {}

    def serve_on(self, dispatcher: Dispatcher) -> None:
        """Register as the handler of these operations."""
        for operation in OPERATIONS.values():
            if operation.served_by == "node":
                dispatcher.serve(operation, self.forward)

    def use_local(self, node_id: str, *endpoints: object) -> None:
        """Call the node role of this agent directly."""
        self._local_id = node_id
        self._local = {
            operation.name: handler for each in endpoints for operation, handler in handlers_of(each)
        }

    async def forward(self, request: Any, call: Call) -> Any:
        """Pass a request to a node, and return its answer. The call's target is that node, or an allocation on it."""
        target = call.target
        node_id = target.id if isinstance(target, Node) else target.node_id
        if self._state.node(node_id) is None:
            raise NotFound(f"node {node_id} of allocation {target.id} is gone, and its files with it")
        request = replace(request, id=target.id, token="")
        if call.bearer is not None or call.caller.role is Role.HTTP:
            # only this server has judged the request, so the next agent is asked in the server's name
            call = dataclasses.replace(call, caller=replace(call.caller, role=Role.LOCAL))
        if node_id == self._local_id:
            return await self._local[call.operation.name](request, call)
        return await call.forward(await self._connection(node_id, call), request, TO_NODE_CALL_S)

    async def ask[Q, A](
        self, operation: Operation[Q, A], request: Q, node: Node | Allocation, call: Call
    ) -> A:
        """Ask a node, or that of an allocation, in this server's name, for a call that this server has authorized."""
        server = Caller(Role.LOCAL, is_forwarded=call.caller.is_from_server)
        answer: A = await self.forward(
            request, dataclasses.replace(call, operation=operation, caller=server, target=node)
        )
        return answer

    async def _connection(self, node_id: str, call: Call) -> Connection:
        """The node's connection to this server, or else the one to the leader. Raises: Unavailable."""
        try:
            return self._connections.peer(node_id)
        except Unavailable:
            leader = None if call.caller.is_from_server else await self._leader()
            if leader is None:
                raise
            return leader
