"""Connections of nodes: over which connection each node can be called back.

A node keeps one connection to a server and is called over it, so it needs no open port. A connection counts only after
it has proved the node's secret; that a node only names itself is not enough.
"""

from collections.abc import Callable
from typing import NamedTuple

from daemon.api.access import Caller
from daemon.model.errors import Unavailable
from daemon.model.write import WriteId
from daemon.rpc.peer import Peer


class _Connection(NamedTuple):
    caller: Caller
    #: the node's last heartbeat over this connection.
    last: WriteId | None


class NodeConnections:
    """Node id -> connection. The agent's own node has none: it is called directly."""

    def __init__(self) -> None:
        self._connections: dict[str, _Connection] = {}
        self._find: Callable[[Caller], Peer | None] = lambda caller: None

    def use(self, find: Callable[[Caller], Peer | None]) -> None:
        """Set the function that finds the live connection of a caller, once the listeners are open."""
        self._find = find

    def attach(self, node_id: str, caller: Caller, last: WriteId | None) -> None:
        """Note that the node now uses this connection, and the heartbeat that has shown it."""
        self._connections[node_id] = _Connection(caller, last)

    def detach(self, caller: Caller) -> WriteId | None:
        """A node's connection has ended. Returns the node's last heartbeat over it; None when the node uses another
        connection already."""
        link = self._connections.get(caller.node_id)
        if link is None or (link.caller.transport, link.caller.peer) != (caller.transport, caller.peer):
            return None
        del self._connections[caller.node_id]
        return link.last

    def peer(self, node_id: str) -> Peer:
        """The node's connection. Raises Unavailable when it has none at the moment."""
        link = self._connections.get(node_id)
        peer = self._find(link.caller) if link is not None else None
        if peer is None:
            raise Unavailable(
                f"node {node_id} is not connected to this server at the moment; is its agent running?",
                retry_after_s=3,
            )
        return peer
