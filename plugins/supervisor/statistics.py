"""Resource usage of supervised tasks, from their cgroup, or from /proc without a cgroup."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from plugins.cgroups.usage import Usage, read_usage
from plugins.cpu_rate import CpuRate
from plugins.driver import TaskStats
from plugins.supervisor.kill import find_members

if TYPE_CHECKING:
    from plugins.cgroups.layout import Layout

_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


class Meter:
    """Converts the counters of one task to statistics."""

    def __init__(self) -> None:
        self._rate: CpuRate | None = None

    def look(self, cgroup: dict[str, Any] | None, pid: int, marker: str, start: int) -> TaskStats | None:
        """Read the counters now. None: the task has no process left. Cost: a few files, or all of /proc."""
        usage = read_usage(cast("Layout", cgroup)) if cgroup else _from_proc(pid, marker, start)
        if usage is None:
            return None
        # the start of a process is in ticks since the boot
        self._rate = self._rate or CpuRate(start * 1_000_000_000 // _TICKS)
        return TaskStats(
            timestamp_ns=time.time_ns(),
            cpu_total_ns=usage.cpu_ns,
            cpu_percent=self._rate.percent(time.clock_gettime_ns(time.CLOCK_BOOTTIME), usage.cpu_ns),
            memory_rss_bytes=usage.memory_rss_bytes,
            memory_cache_bytes=usage.memory_cache_bytes,
            memory_max_usage_bytes=usage.memory_max_bytes,
            pids=usage.pids,
        )


def _from_proc(pid: int, marker: str, start: int) -> Usage | None:
    members = find_members(pid, marker, start)
    if not members:
        return None
    usage = Usage()
    for stat in members:
        try:
            words = Path(f"/proc/{stat.pid}/stat").read_bytes().rpartition(b")")[2].split()
        except OSError:
            continue
        # utime and stime, and cutime and cstime of reaped children
        usage.cpu_ns += sum(int(word) for word in words[11:15]) * 1_000_000_000 // _TICKS
        usage.memory_rss_bytes += int(words[21]) * _PAGE_BYTES
        usage.pids += 1
    return usage
