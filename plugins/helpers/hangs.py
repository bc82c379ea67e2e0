"""Tells a process that hangs from one that is slow. Pure.

Theory: no timeout is both short enough for a hang and long enough for an overloaded machine. So silence counts only
while the process could have responded: while it sleeps or is stopped, and while it has a processor. The time that it
waits for a processor or a disk does not count. Nor does a pause of the watcher, because time is counted in samples.
"""

from typing import NamedTuple

SAMPLE_S = 1.0
#: a process hangs if it has been idle for so long without a response, or has computed for so long.
IDLE_MAX_S, BUSY_MAX_S = 8.0, 20.0
#: a process that uses less of a processor is idle: timers may still wake some of its threads.
_IDLE_SHARE = 0.05


class Activity(NamedTuple):
    """What the kernel says about a process."""

    #: of all its threads, since its start.
    cpu_s: float
    #: one of its threads runs, or waits for a processor or a disk.
    is_working: bool


class Silence:
    """The time since a ping that has no response yet."""

    def __init__(self) -> None:
        self._last: Activity | None = None
        self._idle_s = self._busy_s = 0.0

    def add(self, activity: Activity) -> None:
        """Count one sample."""
        last, self._last = self._last, activity
        used_s = activity.cpu_s - last.cpu_s if last is not None else 0.0
        self._busy_s += min(used_s, SAMPLE_S)
        if not activity.is_working and used_s < _IDLE_SHARE * SAMPLE_S:
            self._idle_s += SAMPLE_S

    @property
    def hang(self) -> str:
        """How the process hangs; "" while it may only be slow."""
        if self._idle_s >= IDLE_MAX_S:
            return f"it has been stopped or blocked for {IDLE_MAX_S:g} s"
        if self._busy_s >= BUSY_MAX_S:
            return f"it has computed for {BUSY_MAX_S:g} s without responding"
        return ""
