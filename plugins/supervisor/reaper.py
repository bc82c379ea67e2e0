"""Reaper: collects exit statuses in the agent, after the supervisor was killed.

Theory: the agent is a child subreaper too. When its supervisor dies, the tasks become children of the agent. The new
supervisor can watch them, but not reap them. So the agent reaps them, and keeps each status until the supervisor has
received it. It also reaps other processes that came with the tasks: those in the tasks' sessions or in our cgroups. It
never reaps other children of the agent's process (helpers of the Docker engine, worker pools), which have owners of
their own.
"""

import asyncio
import math
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from plugins import syscalls
from plugins.supervisor.kernel import open_process, read_stat

_is_subreaper = False
#: seconds after the end of an adopted task for which its other processes are still searched for.
_FOLLOW_S = 60.0
#: a zombie that still exists after so many sweeps counts as abandoned.
_STALE_SWEEPS = 3


def ensure_subreaper() -> None:
    """Make this process a child subreaper, once."""
    global _is_subreaper
    if not _is_subreaper:
        syscalls.become_subreaper()
        _is_subreaper = True


class Reaper:
    """Watches tasks that have become children of this process. Runs on one event loop."""

    def __init__(self, cgroup_parent: str, on_exit: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._cgroup_parent = cgroup_parent
        self._on_exit = on_exit
        #: pidfd -> (task id, pid, start time).
        self._watched: dict[int, tuple[str, int, int]] = {}
        #: pid of an adopted task's main process -> monotonic time until which its other processes are reaped; inf: it
        #: runs.
        self._follow_until_s: dict[int, float] = {}
        #: pid -> start time of living followers, which were found while their session or cgroup was still visible.
        self._followers: dict[int, int] = {}
        #: (pid, start time) of zombies that were not reaped yet -> number of sweeps that have seen them.
        self._stale: dict[tuple[int, int], int] = {}
        #: task id -> report about its end, until the supervisor has received it.
        self.collected: dict[str, dict[str, Any]] = {}

    def take(self, task_id: str, pid: int, start: int) -> None:
        """Watch a task if it is now a child of this process; otherwise do nothing."""
        stat = read_stat(pid)
        if stat is None or stat.start != start or stat.ppid != os.getpid():
            return
        if (task_id, pid, start) in self._watched.values():
            return
        pidfd = open_process(pid, start)
        if pidfd is None:
            return
        self._watched[pidfd] = (task_id, pid, start)
        self._loop.add_reader(pidfd, self._on_ready, pidfd)
        self._follow_until_s[pid] = math.inf
        self.sweep()

    def _on_ready(self, pidfd: int) -> None:
        try:
            result = os.waitid(syscalls.P_PIDFD, pidfd, os.WEXITED | os.WNOHANG)
        except ChildProcessError:
            result = None
        task_id, pid, start = self._drop(pidfd)
        if result is not None:
            status = {"code": result.si_code, "status": result.si_status}
            self.collected[task_id] = {"id": task_id, "pid": pid, "start": start, **status}
            self._on_exit()

    def _drop(self, pidfd: int) -> tuple[str, int, int]:
        self._loop.remove_reader(pidfd)
        os.close(pidfd)
        task_id, pid, start = self._watched.pop(pidfd)
        self._follow_until_s[pid] = time.monotonic() + _FOLLOW_S
        return task_id, pid, start

    def sweep(self) -> None:
        """Reap dead followers of adopted tasks; call it every second. Cost: reads /proc for this process's children.

        A follower is a process in the session, process group or cgroup of an adopted task. A zombie in a session of its
        own shows none of these. It is reaped in two cases: it was recognised while it was alive; or it is in another
        session than this process's own children, and still exists after several sweeps.
        """
        now_s = time.monotonic()
        self._follow_until_s = {
            pid: until_s for pid, until_s in self._follow_until_s.items() if until_s > now_s
        }
        if not self._follow_until_s:
            self._followers.clear()
            self._stale.clear()
            return
        mains = {pid for _, pid, _ in self._watched.values()}
        living: dict[int, int] = {}
        stale: dict[tuple[int, int], int] = {}
        for pid in _children():
            stat = read_stat(pid)
            if stat is None or pid in mains:
                continue
            is_follower = (
                self._followers.get(pid) == stat.start
                or stat.session in self._follow_until_s
                or stat.pgrp in self._follow_until_s
                or self._is_in_cgroup(pid)
            )
            if stat.state != "Z":
                if is_follower:
                    living[pid] = stat.start
                continue
            sweeps_seen = self._stale.get((pid, stat.start), 0) + 1
            is_abandoned = sweeps_seen >= _STALE_SWEEPS and stat.session != os.getsid(0)
            if is_follower or is_abandoned:
                _reap(pid)
            else:
                stale[pid, stat.start] = sweeps_seen
        self._followers = living
        self._stale = stale

    def _is_in_cgroup(self, pid: int) -> bool:
        try:
            return f"/{self._cgroup_parent}" in Path(f"/proc/{pid}/cgroup").read_text()
        except OSError:
            return False

    def close(self) -> None:
        """Stop watching all tasks."""
        for pidfd in list(self._watched):
            self._drop(pidfd)


def _children() -> list[int]:
    """Return the pids of this process's children, from all of its threads."""
    pids: list[int] = []
    for thread in os.listdir("/proc/self/task"):
        try:
            pids += [int(word) for word in Path(f"/proc/self/task/{thread}/children").read_text().split()]
        except OSError:
            continue
    return pids


def _reap(pid: int) -> None:
    try:
        os.waitpid(pid, os.WNOHANG)
    except ChildProcessError:
        pass  # it was reaped in the meantime
