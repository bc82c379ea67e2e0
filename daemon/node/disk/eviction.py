"""Ends an allocation that fills its node's disk, before that harms the others.

Theory: `ephemeral_disk` is only a reservation, and most programs exceed theirs harmlessly. So nothing is measured until
the disk is nearly full, and an allocation is evicted only if it holds more beyond its reservation than is still free.
That concerns batch work and restricted namespaces. A sticky disk is meant to be kept, and is never given up.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping

from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.gc import DiskUse
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.inputs import Evict
from daemon.node.runner.taskconfig import Placed
from plugins.sizes import size

log = logging.getLogger("encamp.node")

_MIB = 2**20
#: if nothing was to blame, the next measurement waits until only this share of the free space is left, or for so long.
_SHRUNK = 0.9
_MEASURE_AGAIN_S = 300.0


def is_evictable(placed: Placed) -> bool:
    is_concerned = bool(placed.job.restricted) or placed.group.has_workspace
    return is_concerned and not placed.group.ephemeral_disk.sticky


def culprit(excess_bytes: Mapping[str, int], free_bytes: int) -> str | None:
    """The id of the allocation to evict. Pure."""
    largest = max(excess_bytes, key=excess_bytes.__getitem__, default=None)
    return largest if largest is not None and excess_bytes[largest] > free_bytes else None


class Evictor:
    """Owned by `DiskSpace`."""

    def __init__(self, disk: AllocDisk, runners: Callable[[], Iterable[AllocRunner]]) -> None:
        self._disk = disk
        self._runners = runners
        self._measure_below_bytes = 0.0
        self._measure_at_s = 0.0

    async def relieve(self, use: DiskUse, now_s: float) -> None:
        if not use.is_low:
            self._measure_at_s = 0.0
            return
        if use.free_bytes >= self._measure_below_bytes and now_s < self._measure_at_s:
            return
        # ended ones count too, so that no other is evicted while the space of the last one is being freed
        runners = {runner.alloc_id: runner for runner in self._runners() if is_evictable(runner.placed)}
        if not runners:
            return
        layouts = [runner.layout for runner in runners.values()]
        used = dict(zip(runners, await asyncio.to_thread(self._disk.used_bytes, layouts), strict=True))
        reserved = {id_: runner.placed.group.ephemeral_disk.size_mb * _MIB for id_, runner in runners.items()}
        alloc_id = culprit({id_: used[id_] - reserved[id_] for id_ in runners}, use.free_bytes)
        if alloc_id is None:
            self._measure_below_bytes = use.free_bytes * _SHRUNK
            self._measure_at_s = now_s + _MEASURE_AGAIN_S
        elif not runners[alloc_id].core.ending:
            reason = (
                f"It was evicted: it had written {size(used[alloc_id])} with a reservation of "
                f"{size(reserved[alloc_id])}, and the disk of its node had only {size(use.free_bytes)} left"
            )
            log.warning("allocation %s: %s", alloc_id, reason)
            runners[alloc_id].post(Evict(reason=reason))
