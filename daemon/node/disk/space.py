"""What the node tells the servers about its disk: whether it is full, and how much of it allocations can reserve.

Theory: a full disk is a state of the node, not a capacity of 0, because the scheduler stops what exceeds a capacity.
The state is an attribute: servers of every version store it, so the first registration can carry it already.
The probe measures free space, which lacks what allocations have written before the agent started. The scheduler
subtracts their reservations, so that data would count twice. Measuring it would take too long. It is at most what they
have reserved, and at most what is missing from the highest capacity that the node has had.
"""

import asyncio
import logging
import sqlite3
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.model.errors import Unavailable
from daemon.model.node import DISK_LOW, DISK_PROBLEM, Node
from daemon.node.config import NodeConfig
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.disk.eviction import Evictor
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.store import NodeStore

log = logging.getLogger("encamp.node")

MIB = 2**20
CHECK_S = 2.0
#: the disk is full with less than the first amount, until it has had the second one for a while.
FULL_BYTES, FREE_BYTES = 1 * MIB, 4 * MIB
#: that while. It doubles whenever the disk fills again within RELAPSE_S.
WAIT_MIN_S, WAIT_MAX_S = 5.0, 300.0
RELAPSE_S = 600.0


@dataclass
class Fullness:
    """Decides from a series of checks whether the disk counts as full. Pure."""

    #: the directory that lacks space; "": none.
    where: str = ""
    _wait_s: float = WAIT_MIN_S
    _lacked_s: float = 0.0
    _freed_s: float = float("-inf")

    @property
    def needed_bytes(self) -> int:
        """What the next check must ask for."""
        return FREE_BYTES if self.where else FULL_BYTES

    def note(self, lacking: str, now_s: float) -> bool:
        """Take the directory that has failed a check, or "". True when the state changes."""
        if lacking:
            self._lacked_s = now_s
        if lacking and not self.where:
            is_relapse = now_s - self._freed_s < RELAPSE_S
            self._wait_s = min(2 * self._wait_s, WAIT_MAX_S) if is_relapse else WAIT_MIN_S
        elif self.where and not lacking and now_s - self._lacked_s >= self._wait_s:
            self._freed_s = now_s
        else:
            return False
        self.where = lacking
        return True


class DiskSpace:
    """Owned by the node agent."""

    def __init__(
        self,
        config: NodeConfig,
        disk: AllocDisk,
        store: NodeStore,
        runners: Callable[[], Iterable[AllocRunner]],
        on_change: Callable[[], None],
    ) -> None:
        self._config = config
        self._disk = disk
        self._store = store
        self._runners = runners
        self._on_change = on_change
        self._fullness = Fullness()
        self._lowness = Fullness()
        self._evictor = Evictor(disk, runners)
        self._lacks_inodes = False
        #: MB that were reserved when the agent started; the highest capacity so far, and the one in the local state.
        self._reserved_mb = self._highest_mb = self._stored_mb = 0

    async def start(self) -> None:
        """Call it after the allocations were restored, and before the node registers."""
        living = (each.placed.group for each in self._runners() if not each.done.is_set())
        self._reserved_mb = sum(group.ephemeral_disk.size_mb for group in living)
        self._reserved_mb += self._config.client.reserved.disk_mb if self._reserved_mb else 0
        self._highest_mb = self._stored_mb = await self._store.load_disk_capacity()
        await self._check()

    async def run(self) -> None:
        """Check the disk for ever."""
        while True:
            await asyncio.sleep(CHECK_S)
            await self._check()
            await self._check_low()
            if self._highest_mb != self._stored_mb:
                self._stored_mb = self._highest_mb
                with suppress(sqlite3.Error, Unavailable):  # the store repeats the write
                    await self._store.put_disk_capacity(self._stored_mb)

    async def _check(self) -> None:
        fullness = self._fullness
        is_suspect = bool(fullness.where) or any(each.is_unstored for each in self._runners())
        lacking = await asyncio.to_thread(self._disk.lacking, fullness.needed_bytes, is_suspect=is_suspect)
        if not fullness.note(lacking, time.monotonic()):
            return
        if lacking:
            self._lacks_inodes = await asyncio.to_thread(self._disk.lacks_inodes, lacking)
            log.warning("the disk of %s is full; this node takes no new allocations", lacking)
        else:
            log.info("the disk has free space again; this node takes new allocations")
        self._on_change()

    async def _check_low(self) -> None:
        try:
            use = await asyncio.to_thread(self._disk.use)
        except OSError:
            return  # whatever is wrong with it, more space would not help
        now_s = time.monotonic()
        if self._lowness.note(str(self._config.alloc_path) if use.is_low else "", now_s):
            self._on_change()
        await self._evictor.relieve(use, now_s)

    def advertise(self, node: Node) -> Node:
        """The node's record with the state and the capacity of its disk."""
        if self._lowness.where:
            node = replace(node, attributes=node.attributes | {DISK_LOW: self._lowness.where})
        if where := self._fullness.where:
            problem = "has no free inodes" if self._lacks_inodes else "is full"
            node = replace(
                node, attributes=node.attributes | {DISK_PROBLEM: f"the disk of {where} {problem}"}
            )
        config, free_mb = self._config, node.node_resources.disk_mb
        is_set = config.overrides.get("disk_total_mb") or config.overrides.get("disk_free_mb")
        if is_set or "disk_mb" in config.client.plugins_may_replace:
            return node
        total_mb = int(node.attributes.get("unique.storage.bytestotal", 0)) // MIB
        self._highest_mb = max(self._highest_mb, free_mb)
        disk_mb = max(free_mb, min(free_mb + self._reserved_mb, self._highest_mb, total_mb))
        return replace(node, node_resources=replace(node.node_resources, disk_mb=disk_mb))
