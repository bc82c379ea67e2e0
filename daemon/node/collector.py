"""Removes ended allocations from the node: first the directory, then the record in the local state.

Theory: an allocation is removed only after the servers have accepted how it ended. A crash between the two steps leaves
a record without a directory; the next collection removes it.
"""

import asyncio
import gc
import logging
import sqlite3
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.config.settings import ClientSettings
from daemon.model.errors import EncampError
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.gc import Ended, collectable, must_give_up_logs, reason
from daemon.node.logs.retention import LogRetention
from daemon.node.report import Reporter
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.records import AllocPhase
from daemon.node.store import NodeStore
from plugins.syscalls import malloc_trim

log = logging.getLogger("encamp.node")
#: a runner has reference cycles. By its own thresholds, Python would keep over a thousand removed ones in memory.
_UNCOLLECTED_MAX = 200
#: an archive of this size must make room before a task has filled the disk.
_LARGE_ARCHIVE_BYTES = 4 << 20
_DISK_CHECK_S = 2.0


class Collector:
    """Owned by the node agent. It removes the agent's runners."""

    def __init__(
        self,
        runners: dict[str, AllocRunner],
        *,
        store: NodeStore,
        reporter: Reporter,
        limits: ClientSettings,
        disk: AllocDisk,
        logs: LogRetention,
        is_wanted: Callable[[AllocRunner], bool],
    ) -> None:
        """`is_wanted`: another node may still fetch the data of this allocation."""
        self._is_wanted = is_wanted
        self._runners = runners
        self._store = store
        self._reporter = reporter
        self._limits = limits
        self._disk = disk
        self._logs = logs
        self._woken = asyncio.Event()
        self._lock = asyncio.Lock()
        #: allocations that the servers have forgotten. They are removed as soon as they have ended.
        self._vanished: dict[str, None] = {}
        #: allocations whose directory is removed, and whose record is still in the local state.
        self._unforgotten: dict[str, None] = {}
        self._uncollected = 0

    def wake(self) -> None:
        """Check soon whether anything must be collected."""
        self._woken.set()

    def vanished(self, alloc_id: str) -> None:
        """The servers do not know the allocation any more."""
        self._vanished[alloc_id] = None
        self.wake()

    async def run(self) -> None:
        """Collect for ever: at regular intervals, and after `wake`."""
        while True:
            await self._logs.archive_ended()
            interval_s = self._limits.gc_interval_s
            if self._logs.archive.used_bytes >= _LARGE_ARCHIVE_BYTES:
                interval_s = min(interval_s, _DISK_CHECK_S)
            try:
                await asyncio.wait_for(self._woken.wait(), interval_s)
            except TimeoutError:
                pass  # the interval is over
            self._woken.clear()
            await self._logs.archive_ended()
            await self._collect_vanished()
            await self.collect_needed()
            if self._uncollected > max(_UNCOLLECTED_MAX, len(self._runners)):
                self._uncollected = 0
                gc.collect()
                malloc_trim()

    def _ended(self) -> list[Ended]:
        # a replacement that has not started yet may still take over the data of its predecessor
        awaited = {
            runner.placed.alloc.previous_allocation
            for runner in self._runners.values()
            if runner.core.record.phase in (AllocPhase.WAITING, AllocPhase.PREPARING)
        }
        return [
            Ended(
                alloc_id=runner.alloc_id,
                group=(
                    runner.placed.alloc.namespace,
                    runner.placed.job.parent_id or runner.placed.alloc.job_id,
                    runner.placed.group.name,
                ),
                failed=runner.core.failed,
                done_at_ns=runner.core.record.done_at_ns,
            )
            for runner in self._runners.values()
            if runner.done.is_set()
            and runner.alloc_id not in awaited
            and not self._is_wanted(runner)
            and self._reporter.is_told(runner.alloc_id)
        ]

    async def collect_needed(self) -> None:
        """Remove the oldest ended allocations, until the limits are met or no other may be removed."""
        async with self._lock:
            going, kept = collectable(self._ended(), self._limits)
            # however many allocations run, the files of the latest ended ones stay readable
            limit = self._limits.gc_max_allocs
            excess = min(len(self._runners) - limit, len(going) - limit // 2)
            # together: with a write of the local state for each, removals fall behind a steady flow of short jobs
            if surplus := going[: max(0, excess)]:
                ids = [each.alloc_id for each in surplus]
                log.info("removing terminated allocations beyond gc_max_allocs: %s", ", ".join(ids))
                await self._remove(ids)
            for one in (*going[len(surplus) :], *kept):
                why = await self._shortage_without_logs()
                if not why:
                    return
                log.info("removing terminated allocation %s: %s", one.alloc_id, why)
                await self._remove([one.alloc_id])
            if self._logs.archive.all():
                await self._shortage_without_logs()

    async def _shortage_without_logs(self) -> str:
        """Delete archived logs while the disk is too full. Returns why it still is, or ""."""
        while True:
            use = await asyncio.to_thread(self._disk.use)
            why = reason(use, self._limits)
            if not must_give_up_logs(use, self._limits, self._logs.archive.used_bytes):
                return why
            if not await self._logs.free_space():
                return why
            log.info("removed archived logs: %s", why)

    async def collect_all(self) -> int:
        """Remove all ended allocations, including failed ones. Returns how many."""
        async with self._lock:
            ids = [one.alloc_id for one in self._ended()]
            return await self._remove(ids)

    async def _collect_vanished(self) -> None:
        ids = [
            alloc_id
            for alloc_id in self._vanished
            if alloc_id not in self._runners or self._runners[alloc_id].done.is_set()
        ]
        async with self._lock:
            await self._remove([alloc_id for alloc_id in ids if alloc_id in self._runners])
        for alloc_id in ids:
            self._vanished.pop(alloc_id, None)
        if ids:
            self._logs.changed.notify()

    async def _remove(self, ids: list[str]) -> int:
        if ids:
            await self._logs.secure(ids)
        removed: list[str] = []
        gate = asyncio.Semaphore(max(1, self._limits.gc_parallel_destroys))

        async def one(runner: AllocRunner) -> None:
            async with gate:
                try:
                    await asyncio.to_thread(self._disk.remove, runner.layout)
                    removed.append(runner.alloc_id)
                except OSError as error:
                    log.error("the directory of allocation %s cannot be removed: %s", runner.alloc_id, error)

        async with Scope("collect") as scope:
            for alloc_id in ids:
                if alloc_id in self._runners:
                    scope.spawn(one(self._runners[alloc_id]), alloc_id)
            await scope.drain()
        if not removed:
            return 0
        for alloc_id in removed:
            self._runners.pop(alloc_id, None)
        self._uncollected += len(removed)
        # if a full disk prevents the removal of a record, the next collection tries it again
        self._unforgotten.update(dict.fromkeys(removed))
        gone = list(self._unforgotten)
        try:
            await self._store.forget(gone)
            self._unforgotten = {id_: None for id_ in self._unforgotten if id_ not in gone}
        except (sqlite3.Error, EncampError) as error:
            log.error(
                "allocations %s are removed from disk, but not yet from the node's local state: %s",
                ", ".join(gone),
                error,
            )
        return len(removed)
