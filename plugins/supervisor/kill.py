"""Kills all processes of a task, and reports when none is left.

Theory: a cgroup contains exactly the task's processes. Without a cgroup, a process belongs to the task if it descends
from the task's main process, shares its session or process group, or has the marker from the task's environment. The
dead main process stays a zombie until all others are dead. So its pid, and with it the session and group, cannot be
reused in the meantime. Every signal goes through a pidfd whose start time was compared.
Without a cgroup, a program can escape: it must leave the process tree, create its own session and clear its
environment.
The fingerprint of the drivers says when there is no cgroup.
"""

import signal
lazy from collections.abc import Callable

from plugins.cgroups import group
from plugins.supervisor.kernel import Stat, all_stats, signal_process
from plugins.supervisor.loop import Loop, log

TYPE_CHECKING = False
if TYPE_CHECKING:
    from plugins.cgroups.layout import Layout

#: environment variable that marks the processes of a task without a cgroup. Its value is the task's directory in the
#: supervisor's directory, so that the markers of two supervisors always differ.
MARKER = "ENCAMP_TASK"
_FIRST_DELAY_S = 0.002
_LAST_DELAY_S = 0.2
#: number of rounds after which a process that does not die (because it hangs in the kernel) is reported in the log.
_COMPLAIN_ROUNDS = 60
_PASSES_MAX = 20


def has_marker(pid: int, marker: str) -> bool:
    """Whether a process has this marker in its environment."""
    if not marker:
        return False
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return f"{MARKER}={marker}".encode() in file.read().split(b"\0")
    except OSError:
        return False


def find_members(main_pid: int, marker: str, start: int) -> list[Stat]:
    """Return the living processes of a task without a cgroup. Cost: reads all of /proc.

    `main_pid` is 0 when the main process was reaped. Another process may have its pid by now, so only the marker
    counts.
    """
    stats = [stat for stat in all_stats() if stat.start >= start]
    members = {main_pid} if main_pid else set()
    for stat in stats:
        is_led_by_main = main_pid and main_pid in (stat.session, stat.pgrp)
        if is_led_by_main or has_marker(stat.pid, marker):
            members.add(stat.pid)
    grew = True
    while grew:
        found = {stat.pid for stat in stats if stat.ppid in members or stat.session in members} - members
        members |= found
        grew = bool(found)
    return [stat for stat in stats if stat.pid in members and stat.state not in "ZX"]


def kill_members(pid: int, start: int, is_ours: Callable[[int], bool] = lambda pid: True) -> None:
    """Kill a command and the processes that it has started, but only those for whose pid `is_ours` returns True.

    All are stopped first, until a pass finds no new one: a child that is forked during a pass would be missed, and
    could not be traced any more once its parent is dead.
    """
    seen: set[tuple[int, int]] = set()
    stopped: list[Stat] = []
    for _ in range(_PASSES_MAX):
        fresh = [stat for stat in find_members(pid, "", start) if (stat.pid, stat.start) not in seen]
        if not fresh:
            break
        seen.update((stat.pid, stat.start) for stat in fresh)
        stopped += [stat for stat in fresh if signal_process(stat.pid, stat.start, signal.SIGSTOP, is_ours)]
    for stat in stopped:
        signal_process(stat.pid, stat.start, signal.SIGKILL)


class Killer:
    """Repeats SIGKILL until a task has no process left, then calls `on_done` once."""

    def __init__(
        self,
        loop: Loop,
        label: str,
        layout: Layout | None,
        main: tuple[int, int],
        marker: str,
        on_done: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._label = label
        self._layout = layout
        self._main = main
        self._marker = marker
        self._on_done = on_done
        self._delay_s = _FIRST_DELAY_S
        self._rounds = 0

    def turn(self) -> None:
        """Run one round now, and schedule the next."""
        if self._round():
            self._on_done()
            return
        self._rounds += 1
        if self._rounds == _COMPLAIN_ROUNDS:
            log(f"{self._label}: processes do not end after SIGKILL; still trying")
        self._loop.later(self._delay_s, self.turn)
        self._delay_s = min(_LAST_DELAY_S, self._delay_s * 2)

    def _round(self) -> bool:
        """Kill the processes that are left. Returns True if there were none."""
        if self._layout is not None:
            return group.kill(self._layout)
        pid, start = self._main
        members = find_members(pid, self._marker, start)
        for stat in members:
            signal_process(stat.pid, stat.start, signal.SIGKILL)
        return not members
