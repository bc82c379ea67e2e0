"""Timers as a heap of calls; the owner supplies the time. Pure.

Theory: nothing runs by itself. `fire(now)` runs all timers that are due, in order of their time and then of their
creation, so that a run is repeatable. A cancelled timer stays in the heap until its time, or until the heap has doubled
since the last cleanup.
"""

import heapq
from collections.abc import Callable

_SWEEP_MIN = 256


class Timer:
    """A scheduled call."""

    __slots__ = ("call", "due_s")

    def __init__(self, due_s: float, call: Callable[[], None]) -> None:
        self.due_s = due_s
        self.call: Callable[[], None] | None = call

    def cancel(self) -> None:
        """Cancel the call."""
        self.call = None


class Timers:
    """All timers of one member."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Timer]] = []
        self._count = 0
        self._sweep_at = _SWEEP_MIN

    def __len__(self) -> int:
        return len(self._heap)

    def at(self, due_s: float, call: Callable[[], None]) -> Timer:
        """Schedule one call at this time."""
        timer = Timer(due_s, call)
        self._count += 1
        heapq.heappush(self._heap, (due_s, self._count, timer))
        if len(self._heap) > self._sweep_at:
            self._heap = [entry for entry in self._heap if entry[2].call is not None]
            heapq.heapify(self._heap)
            self._sweep_at = max(_SWEEP_MIN, 2 * len(self._heap))
        return timer

    def next_s(self) -> float | None:
        """The time of the earliest timer; None when there is none."""
        while self._heap and self._heap[0][2].call is None:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def fire(self, now: float) -> None:
        """Run all timers that are due; they may create new ones."""
        while True:
            due = self.next_s()
            if due is None or due > now:
                return
            timer = heapq.heappop(self._heap)[2]
            call, timer.call = timer.call, None
            if call is not None:
                call()

    def clear(self) -> None:
        """Remove all timers."""
        self._heap.clear()
