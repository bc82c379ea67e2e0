"""Which nodes the routes and the mesh of this node reach through the private network. Pure."""

from collections.abc import Iterable
from typing import NamedTuple

from daemon.aio.signal import Signal


class Detour(NamedTuple):
    #: the node's address in the private network.
    address: str
    #: where the node's packets come from. An instance at this address needs no detour.
    public_address: str


class Detours:
    """Empty while the private network is off."""

    def __init__(self) -> None:
        self._by_node: dict[str, Detour] = {}
        self._used_by: dict[str, frozenset[str]] = {}
        self.changed = Signal()

    def replace(self, by_node: dict[str, Detour]) -> None:
        if by_node != self._by_node:
            self._by_node = by_node
            self.changed.notify()

    def address_for(self, node_id: str, address: str) -> str:
        """Where to connect for a port that this node has at that address. The tunnel leads only to IPv4 ports."""
        detour = self._by_node.get(node_id)
        if detour is None or address == detour.public_address or ":" in address or address.startswith("127."):
            return address
        return detour.address

    def note_use(self, user: str, node_ids: Iterable[str]) -> None:
        """Say to which nodes the routes, or the mesh, connect now."""
        self._used_by[user] = frozenset(node_ids)

    @property
    def used(self) -> frozenset[str]:
        return frozenset[str]().union(*self._used_by.values())
