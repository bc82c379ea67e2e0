"""Tells the servers when the ports of allocations are at an address that the machine no longer has.

Theory: their script checks may still pass, but no client can reach them. If another address has taken its place, the
servers move the ports there. The node remembers what each address was for, because the change may come with a boot.
"""

import asyncio
import sqlite3
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.errors import Unavailable
from daemon.model.networking.addresses import is_loopback, parse_ip
from daemon.model.node import LOST_ADDRESSES, MOVED_ADDRESSES, Node, NodeResources
from daemon.node.config import NodeConfig
from daemon.node.fingerprint import Fingerprints
from daemon.node.heartbeat import Heartbeat
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.store import NodeStore

_CHECK_S = 2.0

#: address -> each of its uses, which are `interface NAME` for the node's own address, and `host_network NAME`.
Uses = dict[str, list[str]]


def uses_of(resources: NodeResources) -> Uses:
    """The addresses that new ports can get. Pure."""
    uses = {own.ip: [f"interface {own.device}"] for own in resources.networks[:1]}
    for name, network in resources.host_networks.items():
        uses.setdefault(network.addresses[0], []).append(f"host_network {name}")
    return uses


def successor(lost: str, before: Mapping[str, list[str]], now: Mapping[str, list[str]]) -> str:
    """The address that has all uses of a lost one; "" if there is none. Pure.

    While an interface is down, the node's own address may be that of another one. Ports must not move there, and never
    from a private address to a public one.
    """
    old = parse_ip(lost)
    if old is None or lost not in before:
        return ""
    for address, uses in now.items():
        new = parse_ip(address)
        if new is None or new.version != old.version or new.is_link_local:
            continue
        if set(before[lost]) <= set(uses) and (old.is_global or not new.is_global):
            return address
    return ""


class LostAddresses:
    """Owned by the node agent."""

    def __init__(
        self,
        config: NodeConfig,
        probes: Fingerprints,
        store: NodeStore,
        runners: Callable[[], Iterable[AllocRunner]],
        heartbeat: Heartbeat,
    ) -> None:
        self._config = config
        self._probes = probes
        self._store = store
        self._runners = runners
        self._heartbeat = heartbeat
        self._attributes: dict[str, str] = {}

    async def run(self) -> None:
        """Compare for ever."""
        known = stored = await self._store.load_addresses()
        while True:
            living = (runner for runner in self._runners() if not runner.done.is_set())
            used = {address for runner in living for address in runner.placed.addresses}
            current = uses_of(self._probes.resources(self._config))
            known = {address: uses for address, uses in known.items() if address in used} | current
            self._compare(used, known, current)
            if known != stored:
                with suppress(sqlite3.Error, Unavailable):  # the next pass tries again
                    await self._store.put_addresses(known)
                    stored = known
            await asyncio.sleep(_CHECK_S)

    def _compare(self, used: set[str], known: Uses, current: Uses) -> None:
        present = self._probes.addresses()
        lost = sorted(filter(_is_specific, used - present)) if present else []
        moved = []
        # a clone of a running machine lacks its addresses too, and must not take its ports
        if self._heartbeat.is_only_agent:
            moved = [f"{old}={new}" for old in lost if (new := successor(old, known, current))]
        lists = {LOST_ADDRESSES: lost, MOVED_ADDRESSES: moved}
        attributes = {name: ",".join(items) for name, items in lists.items() if items}
        if attributes != self._attributes:
            self._attributes = attributes
            self._heartbeat.changed()

    def advertise(self, node: Node) -> Node:
        return replace(node, attributes=node.attributes | self._attributes) if self._attributes else node


def _is_specific(address: str) -> bool:
    return address not in ("", "0.0.0.0", "::") and not is_loopback(address)
