"""Compares deadlines with the present, and remembers the next one, until which the result can be cached. Pure."""

from math import inf


class Deadlines:
    """One for each assessment. Times are those of the cluster."""

    def __init__(self, now_ns: int) -> None:
        self.now_ns = now_ns
        self.next_ns: float = inf

    def has_passed(self, deadline_ns: int) -> bool:
        if self.now_ns >= deadline_ns:
            return True
        self.next_ns = min(self.next_ns, deadline_ns)
        return False

    def check_again_in(self, delay_ns: int) -> None:
        self.next_ns = min(self.next_ns, self.now_ns + delay_ns)
