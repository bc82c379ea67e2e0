"""Suspicion: the time in which a suspect can refute; the fewer members confirm the suspicion, the longer it is. Pure.

Theory: the time starts at its maximum, and decreases with the logarithm of the number of different members that confirm
the suspicion. If the accuser itself has a problem, no other member confirms, so the suspect has much time. A real death
is confirmed quickly.

Source: Lifeguard paper (LHA-Suspicion); memberlist for the constants.
"""

import math

from gossip.config import Timing


def bounds_s(timing: Timing, members: int) -> tuple[float, float]:
    """The minimum and maximum time for a cluster of this size, including this member."""
    scale = max(1.0, math.log10(max(1, members)))
    shortest = timing.suspicion.mult * scale * timing.probing.interval_s
    return shortest, timing.suspicion.max_mult * shortest


def wanted_confirmations(mult: int, members: int) -> int:
    """The number of confirmations that reduce the time to its minimum; 0 when there are too few members for them."""
    wanted = mult - 2
    return wanted if wanted > 0 and members - 2 >= wanted else 0


def timeout_s(confirmed: int, wanted: int, shortest_s: float, longest_s: float) -> float:
    """The time from the accusation to the declared death after so many confirmations, rounded down to milliseconds."""
    if wanted < 1:
        return shortest_s
    share = math.log(confirmed + 1) / math.log(wanted + 1)
    return max(shortest_s, math.floor((longest_s - share * (longest_s - shortest_s)) * 1000) / 1000)


class Suspicion:
    """The timeout of one suspect. When `confirm` returns True, the owner must read `due_s` again."""

    __slots__ = ("accusers", "extended_to_s", "longest_s", "shortest_s", "started_s", "wanted")

    def __init__(self, timing: Timing, members: int, accuser: str, now: float) -> None:
        self.started_s = now
        self.shortest_s, self.longest_s = bounds_s(timing, members)
        self.wanted = wanted_confirmations(timing.suspicion.mult, members)
        self.accusers = [accuser]
        self.extended_to_s = 0.0

    @property
    def due_s(self) -> float:
        """The time at which the suspect is declared dead."""
        confirmed = len(self.accusers) - 1
        due = self.started_s + timeout_s(confirmed, self.wanted, self.shortest_s, self.longest_s)
        return max(due, self.extended_to_s)

    def confirm(self, accuser: str) -> bool:
        """Whether this accuser is new and its confirmation still needed; only then is the confirmation forwarded."""
        if len(self.accusers) > self.wanted or accuser in self.accusers:
            return False
        self.accusers.append(accuser)
        return True

    def extend(self, late_s: float, until_s: float) -> None:
        """Ignore a pause of this process of `late_s` seconds; nothing is due before `until_s`."""
        self.started_s += late_s
        self.extended_to_s = max(self.extended_to_s, until_s)
