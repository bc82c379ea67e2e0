"""Reads the counters of a task's groups, with few system calls, because the usage history does so for every task.

Source: the kernel's cgroup-v1/memory, cgroup-v1/cpuacct, scheduler/sched-bwc and admin-guide/cgroup-v2.
"""

import os
from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from plugins.driver import TaskStats

_FILES = {
    1: ("memory.stat", "memory.max_usage_in_bytes", "memory.oom_control", "cpu.stat", "cpuacct.usage"),
    2: ("memory.stat", "memory.peak", "memory.events", "cpu.stat"),
}


def read_file(path: str) -> bytes:
    """A small file of the kernel; empty if it is gone or forbidden."""
    try:
        fd = os.open(path, os.O_RDONLY)
        try:
            return os.read(fd, 65536)
        finally:
            os.close(fd)
    except OSError:
        return b""


def value_of(text: bytes, key: bytes) -> int:
    """The number in the line that begins with `key`; 0 if there is none."""
    at = (b"\n" + text).find(b"\n" + key)
    return int(text[at + len(key) :].split(None, 1)[0]) if at >= 0 else 0


class Sampler:
    """The groups of one task. Its methods block."""

    def __init__(self, version: int, dirs: Sequence[str]) -> None:
        self._version = version
        self._dirs = dirs
        self._paths: list[str] = []

    @classmethod
    def of_container(cls, pid: int, container_id: str) -> Sampler:
        """Only groups that are named after the container count: the pid may be one of another machine."""
        dirs: dict[int, list[str]] = {1: [], 2: []}
        for line in os.fsdecode(read_file(f"/proc/{pid}/cgroup")).splitlines():
            _, controllers, path = line.split(":", 2)
            above, found, below = path.partition(container_id)
            if found:
                group = f"/sys/fs/cgroup/{controllers}{above}{found}{below.partition('/')[0]}"
                dirs[1 if controllers else 2].append(group)
        return cls(1, dirs[1]) if dirs[1] else cls(2, dirs[2])

    def read(self) -> TaskStats | None:
        """None: there is no memory controller, or the task is gone."""
        has_memory, counters = self._counters()
        return counters if has_memory else None

    def usage(self) -> TaskStats | None:
        """With the number of processes, and zero for what the kernel does not provide. None: the groups are gone."""
        counts = []
        for each in self._dirs:
            with suppress(OSError), open(f"{each}/cgroup.procs", "rb") as file:
                counts += [len(file.read().split()), int(read_file(f"{each}/pids.current") or 0)]
        return replace(self._counters()[1], pids=max(counts)) if counts else None

    def _counters(self) -> tuple[bool, TaskStats]:
        """Whether memory is counted, and the counters. Shared memory counts as used, and not as cache."""
        self._paths = self._paths or [
            next(filter(os.path.exists, (f"{each}/{name}" for each in self._dirs)), "")
            for name in _FILES[self._version]
        ]
        memory, peak, events, cpu, *total = map(read_file, self._paths)
        if not memory:
            self._paths = []  # a runtime may not have created the groups yet
        if self._version == 1:
            keys = b"total_rss ", b"total_cache ", b"total_shmem "
            cpu_ns, throttled_ns = int(total[0] or 0), value_of(cpu, b"throttled_time ")
        else:
            keys = b"anon ", b"file ", b"shmem "
            cpu_ns, throttled_ns = (
                1000 * value_of(cpu, b"usage_usec "),
                1000 * value_of(cpu, b"throttled_usec "),
            )
        private, cache, shared = (value_of(memory, key) for key in keys)
        return bool(memory), TaskStats(
            timestamp_ns=0,
            cpu_total_ns=cpu_ns,
            cpu_throttled_ns=throttled_ns,
            memory_rss_bytes=private + shared,
            memory_cache_bytes=max(0, cache - shared),
            memory_max_usage_bytes=int(peak or 0),
            oom_kills=value_of(events, b"oom_kill "),
        )
