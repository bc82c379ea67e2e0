"""Keeps the rules of the node's private ports in the kernel, with the addresses of the other nodes.

Both are also in a file, because the rules must be back after a boot before any task starts, also without a server.

Not here: the rules themselves (strangers.py).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import aclosing, suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from daemon.aio.signal import Signal
from daemon.api.nodes import PublicAddressesResponse
from daemon.model.errors import EncampError
from daemon.node.network import programs, rule_events
from daemon.node.network.plan import Bridge, Mapping
from daemon.node.network.programs import NetworkProblem
from daemon.node.network.strangers import stranger_rules, table_name
from plugins.private import replace_private_file

log = logging.getLogger("encamp.node")


class _Guarded(msgspec.Struct, frozen=True, kw_only=True):
    #: by the id of their allocation.
    ports: dict[str, frozenset[Mapping]] = {}
    #: the public addresses of the cluster's nodes, and the servers' version of that list.
    nodes: tuple[str, ...] = ()
    version: str = ""

    @property
    def mappings(self) -> frozenset[Mapping]:
        return frozenset[Mapping]().union(*self.ports.values())


class PrivatePorts:
    """Owned by `AllNetworks`. Changes that come at the same time share one run of `nft`."""

    def __init__(self, bridge: Bridge, path: Path) -> None:
        self._bridge = bridge
        self._path = path
        self._wanted = self._written = _Guarded()
        self._lock = asyncio.Lock()
        self._servers_version = ""
        self._changed = Signal()

    def load(self) -> None:
        """Read what an earlier agent has guarded. Without the file, each allocation adds its ports when it resumes."""
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            self._wanted = self._written = msgspec.json.decode(self._path.read_bytes(), type=_Guarded)

    @property
    def guarded(self) -> frozenset[Mapping]:
        return self._written.mappings

    def keep_only(self, alloc_ids: Collection[str]) -> None:
        """Forget all other allocations, and put back the rules of these. Blocking."""
        if not self._wanted.ports:
            return
        ports = {alloc_id: each for alloc_id, each in self._wanted.ports.items() if alloc_id in alloc_ids}
        self._wanted = replace(self._wanted, ports=ports)
        try:
            self._write(self._wanted)
        except (NetworkProblem, OSError) as error:
            self._written = _Guarded()
            log.error("the rules of private ports cannot be written: %s", error)

    async def add(self, alloc_id: str, ports: Collection[Mapping]) -> None:
        """Guard these too: its earlier mappings may still be in effect. Raises: NetworkProblem, OSError."""
        known = self._wanted.ports
        self._wanted = replace(
            self._wanted, ports=known | {alloc_id: known.get(alloc_id, frozenset()).union(ports)}
        )
        await self._apply()
        self._changed.notify()

    async def remove(self, alloc_id: str) -> None:
        """Raises: NetworkProblem, OSError."""
        if alloc_id in self._wanted.ports:
            others = {each: ports for each, ports in self._wanted.ports.items() if each != alloc_id}
            self._wanted = replace(self._wanted, ports=others)
            await self._apply()

    def heard(self, version: str) -> None:
        """Take the version of the list of addresses, which comes with each heartbeat."""
        self._servers_version = version
        if self._is_outdated:
            self._changed.notify()

    @property
    def _is_outdated(self) -> bool:
        return bool(self._wanted.ports) and self._servers_version != self._written.version

    async def follow_nodes(self, fetch: Callable[[], Awaitable[PublicAddressesResponse]]) -> None:
        """Fetch the addresses whenever they have changed, for ever. The next heartbeat repeats what has failed."""
        while True:
            seen = self._changed.value
            if self._is_outdated:
                try:
                    answer = await fetch()
                    self._wanted = replace(self._wanted, nodes=answer.addresses, version=answer.version)
                    await self._apply()
                except (EncampError, NetworkProblem, OSError) as error:
                    log.warning("private ports do not admit the latest nodes: %s", error)
            await self._changed.wait_past(seen)

    async def restore_removed(self) -> None:
        """Write the rules as soon as another program removes them, for ever: until then, the ports are open."""
        while not self._wanted.ports:
            await self._changed.wait_past(self._changed.value)
        name = table_name(self._bridge)
        async with aclosing(rule_events.changes_of(name)) as changes:
            async for _ in changes:
                async with self._lock:
                    if self._wanted.ports and f"inet {name}" not in await asyncio.to_thread(programs.tables):
                        await asyncio.to_thread(self._write, self._wanted)
                        log.warning("the nftables rules of the private ports are missing; repaired")

    async def _apply(self) -> None:
        async with self._lock:
            if self._wanted != self._written:
                await asyncio.to_thread(self._write, self._wanted)

    def _write(self, guarded: _Guarded) -> None:
        programs.nft(stranger_rules(self._bridge, guarded.mappings, guarded.nodes))
        replace_private_file(self._path, msgspec.json.encode(guarded))
        self._written = guarded
