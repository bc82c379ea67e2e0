"""The identity of processes, and signals that cannot reach the wrong one.

Theory: a pid alone does not identify a process, because the kernel reuses it. (pid, start time in ticks, boot id)
identifies exactly one process, and a pidfd refers to the same process while it is open. So the code opens the pidfd
first, compares the start time afterwards, and sends signals only through the pidfd.

Not here: waiting and reaping (server and client do that).
"""

import os
from collections.abc import Callable
from functools import cache

from plugins import syscalls


class Stat:
    """The fields of /proc/PID/stat that are needed here."""

    __slots__ = ("pgrp", "pid", "ppid", "session", "start", "state")

    def __init__(self, pid: int, state: str, ppid: int, pgrp: int, session: int, start: int) -> None:
        self.pid = pid
        self.state = state
        self.ppid = ppid
        self.pgrp = pgrp
        self.session = session
        self.start = start


def read_stat(pid: int) -> Stat | None:
    """Read /proc/PID/stat. None: there is no such process."""
    try:
        with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
            text = file.read()
    except OSError:
        return None
    # the command name may contain spaces and brackets, so split after the last bracket
    rest = text[text.rindex(b")") + 2 :].split()
    return Stat(
        pid,
        state=rest[0].decode(),
        ppid=int(rest[1]),
        pgrp=int(rest[2]),
        session=int(rest[3]),
        start=int(rest[19]),
    )


def all_stats() -> list[Stat]:
    """Read the data of all processes in this pid namespace. Cost: one open and read per process."""
    stats = []
    for name in os.listdir("/proc"):
        if name.isdigit():
            stat = read_stat(int(name))
            if stat is not None:
                stats.append(stat)
    return stats


@cache
def boot_id() -> str:
    """Return the id of this boot, which makes (pid, start time) unique across reboots."""
    with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
        return file.read().strip()


def open_process(pid: int, start: int) -> int | None:
    """Return a pidfd for exactly the process (pid, start), or None when it has ended and was reaped."""
    try:
        fd = syscalls.pidfd_open(pid)
    except OSError:
        return None
    stat = read_stat(pid)
    if stat is None or stat.start != start:
        os.close(fd)
        return None
    return fd


def send_signal(pidfd: int, number: int) -> bool:
    """Send a signal through a pidfd. False: the process has ended."""
    try:
        syscalls.pidfd_send_signal(pidfd, number)
    except ProcessLookupError:
        return False
    return True


def signal_process(
    pid: int, start: int, number: int, is_ours: Callable[[int], bool] = lambda pid: True
) -> bool:
    """Send a signal to exactly the process (pid, start). False: it has ended, or `is_ours` denies its pid."""
    fd = open_process(pid, start)
    if fd is None:
        return False
    try:
        # the open pidfd keeps the pid from being reused, so the answer is about this process
        return is_ours(pid) and send_signal(fd, number)
    finally:
        os.close(fd)
