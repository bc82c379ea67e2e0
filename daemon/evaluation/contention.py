"""Contention: measures how often workers plan for the same room, and whether they should use separate nodes. Pure.

Theory: the measure is the share of conflicts among the latest plans. Above UPPER, each worker prefers its own part of
the nodes, if these are nearly as good. Below LOWER, all workers use the best nodes again.
"""

from collections import deque

#: number of latest plans that count, and the minimum number for a decision.
PLANS, LEAST = 256, 32
UPPER, LOWER = 0.05, 0.01


class Contention:
    """Counts the outcomes of plan checks."""

    def __init__(self) -> None:
        self._latest: deque[bool] = deque(maxlen=PLANS)
        self._conflicts = 0
        #: conflicts are frequent.
        self.high = False

    def count(self, conflict: bool) -> None:
        """Record the result of one plan check."""
        if len(self._latest) == PLANS:
            self._conflicts -= self._latest[0]
        self._latest.append(conflict)
        self._conflicts += conflict
        if len(self._latest) >= LEAST:
            self.high = self.rate > (LOWER if self.high else UPPER)

    @property
    def rate(self) -> float:
        """The share of conflicts among the latest plans, from 0 to 1."""
        return self._conflicts / len(self._latest) if self._latest else 0.0
