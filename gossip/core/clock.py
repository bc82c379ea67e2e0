"""A Lamport clock: orders intents, events and queries without wall-clock time. Pure.

Source: Lamport 1978; serf has three of them, for membership, events and queries.
"""

from gossip import limits


class LamportClock:
    """A counter that never decreases; starts at 1."""

    def __init__(self, time: int = 1) -> None:
        self.time = time

    def increment(self) -> int:
        """The time for a new message."""
        self.time += 1
        return self.time

    def witness(self, time: int) -> None:
        """Move past a time seen elsewhere. Ignores extreme values, so that one message cannot use up the range."""
        if self.time <= time < limits.INCARNATION_MAX:
            self.time = time + 1
