"""Calendar: converts the cluster's time to the time of day. Pure.

Theory: all times in the state are in the cluster's own time, which never jumps, because delays and deadlines are
differences of such times. A wall clock may be changed, and the cluster's time stops while no server is running. Each
time the leader sees that the two have drifted apart, the calendar gets a step. People see the time of day that the
calendar computes.
"""

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

#: steps kept; the oldest of them also applies to all earlier times.
STEPS_KEPT = 256


class Step(NamedTuple):
    """From `from_ns` on, the time of day is `ahead_ns` ahead of the cluster's time."""

    from_ns: int
    ahead_ns: int


class Calendar(NamedTuple):
    """The steps, oldest first. Without steps, the two times are the same."""

    steps: tuple[Step, ...] = ()

    def ahead_ns(self, time_ns: int) -> int:
        """How far the time of day was ahead at that time."""
        if self.steps and time_ns >= self.steps[-1].from_ns:
            return self.steps[-1].ahead_ns
        place = bisect_right(self.steps, time_ns, key=lambda step: step.from_ns)
        return self.steps[place - 1].ahead_ns if place else 0

    def day_ns(self, time_ns: int) -> int:
        """The time of day at that time, in ns since 1970; 0, which means never, stays 0."""
        if not time_ns or not self.steps:
            return time_ns
        return time_ns + self.ahead_ns(time_ns)

    def time_ns(self, day_ns: int) -> int:
        """The cluster's time at a time of day: the inverse of `day_ns`.

        A time of day that a step has skipped, as during an outage, gives the time at which that step begins.
        """
        next_step_ns: int | None = None
        for step in (*reversed(self.steps), Step(0, 0)):
            time_ns = day_ns - step.ahead_ns
            if time_ns >= step.from_ns:
                break
            next_step_ns = step.from_ns
        return time_ns if next_step_ns is None else min(time_ns, next_step_ns)

    def since(self, from_ns: int, ahead_ns: int) -> Calendar:
        """The calendar with one more step, which replaces all later ones."""
        kept = tuple(step for step in self.steps if step.from_ns < from_ns)
        last_ahead_ns = kept[-1].ahead_ns if kept else 0
        if ahead_ns != last_ahead_ns:
            kept = (*kept, Step(from_ns, ahead_ns))
        if len(kept) > STEPS_KEPT:
            oldest, *newer = kept[-STEPS_KEPT:]
            kept = (Step(0, oldest.ahead_ns), *newer)
        return Calendar(kept)


def read_calendar(steps: Iterable[tuple[int, int]]) -> Calendar:
    """A calendar as it was stored."""
    return Calendar(tuple(Step(*step) for step in steps))
