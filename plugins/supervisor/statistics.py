"""Resource usage of supervised tasks, from their cgroup, or from /proc without a cgroup."""

import os
import time
from collections.abc import Mapping, Sequence
from typing import Any

from plugins.cgroups.sample import Sampler, read_file, value_of
from plugins.cpu_rate import CpuRate
from plugins.driver import TaskStats
from plugins.supervisor.kernel import all_stats
from plugins.supervisor.kill import MARKER, find_members
lazy from plugins.supervisor.types import TaskInfo

_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


class Meter:
    """Converts the counters of one task to statistics."""

    def __init__(self) -> None:
        self._rate: CpuRate | None = None

    def look(self, cgroup: dict[str, Any] | None, pid: int, marker: str, start: int) -> TaskStats | None:
        """Read the counters now. None: the task has no process left. Cost: a few files, or all of /proc."""
        usage = (
            Sampler(cgroup["version"], cgroup["dirs"]).usage() if cgroup else _from_proc(pid, marker, start)
        )
        if usage is None:
            return None
        # the start of a process is in ticks since the boot
        self._rate = self._rate or CpuRate(start * 1_000_000_000 // _TICKS)
        return TaskStats(
            timestamp_ns=time.time_ns(),
            cpu_total_ns=usage.cpu_total_ns,
            cpu_percent=self._rate.percent(time.clock_gettime_ns(time.CLOCK_BOOTTIME), usage.cpu_total_ns),
            memory_rss_bytes=usage.memory_rss_bytes,
            memory_cache_bytes=usage.memory_cache_bytes,
            memory_max_usage_bytes=usage.memory_max_usage_bytes,
            pids=usage.pids,
        )


def _from_proc(pid: int, marker: str, start: int) -> TaskStats | None:
    members = find_members(pid, marker, start)
    return _of_processes([each.pid for each in members]) if members else None


def sample_processes(tasks: Mapping[str, TaskInfo]) -> dict[str, TaskStats]:
    """The usage of tasks without a cgroup, by their ids. `tasks`: by their markers. Cost: all of /proc, once."""
    task_by_marker = {f"{MARKER}={marker}".encode(): info.id for marker, info in tasks.items()}
    task_by_pid = {info.pid: info.id for info in tasks.values()}
    earliest_start = min(info.start for info in tasks.values())
    members: dict[str, list[int]] = {}
    # parents come before their children
    for stat in sorted(all_stats(), key=lambda each: (each.start, each.pid)):
        if stat.start < earliest_start or stat.state in "ZX":
            continue
        owner = task_by_pid.get(stat.pid) or task_by_pid.get(stat.ppid) or task_by_pid.get(stat.session)
        if not owner:
            environment = read_file(f"/proc/{stat.pid}/environ").split(b"\0")
            owner = next(
                (task_by_marker[variable] for variable in environment if variable in task_by_marker), None
            )
        if owner:
            task_by_pid[stat.pid] = owner
            members.setdefault(owner, []).append(stat.pid)
    samples = {}
    for task_id, pids in members.items():
        usage = _of_processes(pids)
        peak_kib = sum(value_of(read_file(f"/proc/{pid}/status"), b"VmHWM:") for pid in pids)
        samples[task_id] = TaskStats(
            timestamp_ns=0,
            cpu_total_ns=usage.cpu_total_ns,
            memory_rss_bytes=usage.memory_rss_bytes,
            memory_max_usage_bytes=peak_kib << 10,
        )
    return samples


def _of_processes(pids: Sequence[int]) -> TaskStats:
    cpu_ns = rss_bytes = count = 0
    for pid in pids:
        # the fields after the command's name
        words = read_file(f"/proc/{pid}/stat").rpartition(b")")[2].split()
        if not words:
            continue
        # utime and stime, and cutime and cstime of reaped children
        cpu_ns += sum(int(word) for word in words[11:15]) * 1_000_000_000 // _TICKS
        rss_bytes += int(words[21]) * _PAGE_BYTES
        count += 1
    return TaskStats(timestamp_ns=0, cpu_total_ns=cpu_ns, memory_rss_bytes=rss_bytes, pids=count)
