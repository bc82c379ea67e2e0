"""The clock of a server: the cluster's time, which delays and deadlines use, and the time of day.

Theory: the cluster's time follows the monotonic clock, whatever happens to the wall clock. The leader writes it into
every log entry. The other servers take it from there, and the next leader continues from it. Only cron and people use
the time of day. An idle leader writes an entry every TICK_S, so that a restarted server knows how long it was away, if
that was not long. Time in which no server was running does not count.
"""

import time
from collections.abc import Callable

from daemon.model.base import NS_PER_S
from daemon.state.state import State

#: longest time without a log entry while there is a leader.
TICK_S = 60.0
#: longest gap between the last log entry and the start of a server that counts, by the wall clock; a longer one counts
#: as 0.
GAP_NS = int(2 * TICK_S) * NS_PER_S


class Clock:
    """One per server. Tests and the simulation bring their own sources."""

    def __init__(
        self, wall_ns: Callable[[], int] = time.time_ns, mono_s: Callable[[], float] = time.monotonic
    ) -> None:
        #: the time of day, for cron and for people; it can be changed, also back.
        self.wall_ns = wall_ns
        self.mono_s = mono_s
        self._from_ns, self._since_s = wall_ns(), mono_s()
        #: the latest time in a log entry.
        self._heard_ns = 0

    def now_ns(self) -> int:
        """The cluster's time."""
        return self._from_ns + int((self.mono_s() - self._since_s) * NS_PER_S)

    def resume(self, last_ns: int, gap_ns: int) -> None:
        """Continue after a start. `last_ns`: time of the last log entry; `gap_ns`: how long ago that was."""
        self._heard_ns = last_ns
        self._set(last_ns + gap_ns)

    def hear(self, time_ns: int, *, leads: bool) -> None:
        """Note the time of a log entry. A follower continues from it; the clock of a leader never goes back."""
        if time_ns <= self._heard_ns:
            return
        self._heard_ns = time_ns
        if not leads or time_ns > self.now_ns():
            self._set(time_ns)

    def _set(self, time_ns: int) -> None:
        self._from_ns, self._since_s = time_ns, self.mono_s()


def resume(clock: Clock, state: State) -> None:
    """Let the clock of a server that has just started continue from the state on its disk."""
    if not state.time_ns:
        return
    gap_ns = clock.wall_ns() - state.calendar.day_ns(state.time_ns)
    clock.resume(state.time_ns, max(0, gap_ns) if gap_ns <= GAP_NS else 0)
