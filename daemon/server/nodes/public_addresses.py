"""The public addresses of all nodes, which are no strangers to a private port. Each server derives them."""

import hashlib
from functools import cached_property

from msgspec.structs import replace

from daemon.model.networking.addresses import is_public, parse_ip
from daemon.model.node import PUBLIC_ADDRESSES, Node
from daemon.state.changes import Changes
from daemon.state.state import State


def with_source_address(node: Node, source: str) -> Node:
    """A node behind NAT does not know the address from which other machines see its connections come."""
    if not is_public(source):
        return node
    addresses = {*_listed(node).split(","), source} - {""}
    return replace(node, attributes=node.attributes | {PUBLIC_ADDRESSES: ",".join(sorted(addresses))})


class AddressList:
    """The addresses of one moment, derived when they are first asked for."""

    def __init__(self, state: State) -> None:
        self._state = state

    @cached_property
    def addresses(self) -> tuple[str, ...]:
        found = {address for node in self._state.nodes() for address in _listed(node).split(",")}
        # they become packet rules on other nodes
        return tuple(
            sorted(str(parse_ip(address)) for address in found if is_public(address) and "%" not in address)
        )

    @cached_property
    def version(self) -> str:
        """The same on all servers; "": there are no addresses."""
        return hashlib.sha256(",".join(self.addresses).encode()).hexdigest()[:16] if self.addresses else ""


class PublicAddresses:
    """Consumer of changes."""

    def __init__(self, state: State) -> None:
        self._state = state
        self.current = AddressList(state)

    def observe(self, changes: Changes) -> None:
        if changes.reset or any(_listed(before) != _listed(after) for before, after in changes.nodes):
            self.current = AddressList(self._state)


def _listed(node: Node | None) -> str:
    return "" if node is None else node.attributes.get(PUBLIC_ADDRESSES, "")
