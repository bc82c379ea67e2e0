"""The disruption budget: no voluntary stop leaves a group with fewer than `count - max_parallel` available. Pure.

Theory: the budget is not a counter that operations take from and give back. It follows from the availability of the
instances, so it includes the gaps that failures and other operations have made. Stopping a failing instance costs
nothing, so those go first, and a broken group can always be repaired.
"""

from collections import Counter
from collections.abc import Iterable

from daemon.model.alloc import AllocOutline
from daemon.model.scheduling.disruption import Availability, GroupAvailability

#: candidates stop in this order.
_RANK = {
    Availability.FAILING: 0,
    Availability.STOPPING: 1,
    Availability.STARTING: 2,
    Availability.SUSPECTED: 3,
    Availability.SETTLING: 4,
    Availability.AVAILABLE: 5,
}
_WORDS = {
    Availability.FAILING: "failing",
    Availability.STOPPING: "being stopped",
    Availability.STARTING: "starting",
    Availability.SUSPECTED: "on a silent node",
    Availability.SETTLING: "not yet stable",
}


class Budget:
    """The instances of one group, while one decision chooses those that stop."""

    def __init__(self, group: GroupAvailability) -> None:
        self.wanted = group.wanted
        self.absent_ingress = group.absent_ingress
        self._handing_over = frozenset(group.handing_over)
        self._primary = group.primary
        self._instances = dict(group.instances)
        self.counts = Counter(self._instances.values())

    def status(self, alloc: AllocOutline) -> Availability | None:
        """The availability of an instance; None for an allocation that has ended or is a canary."""
        return self._instances.get(alloc.id)

    def set_status(self, alloc: AllocOutline, status: Availability) -> None:
        if (before := self.status(alloc)) is not None:
            self.counts[before] -= 1
            self.counts[status] += 1
            self._instances[alloc.id] = status

    def remove(self, alloc: AllocOutline) -> None:
        """Forget an instance that ends without a replacement."""
        if (before := self._instances.pop(alloc.id, None)) is not None:
            self.counts[before] -= 1

    def spare(self, max_parallel: int) -> int:
        """How many available instances may stop; negative if too few are available already."""
        return self.counts[Availability.AVAILABLE] - max(0, self.wanted - max_parallel)

    @property
    def in_transition(self) -> int:
        """The instances that are on their way down or up."""
        changing = (Availability.STOPPING, Availability.STARTING, Availability.SETTLING)
        return sum(self.counts[status] for status in changing)

    def ordered[A: AllocOutline](self, candidates: Iterable[A]) -> list[A]:
        """The least available first, and a primary last. Equal ones keep their order."""

        def rank(alloc: AllocOutline) -> tuple[bool, int]:
            return alloc.id == self._primary, _RANK[self.status(alloc) or Availability.FAILING]

        return sorted(candidates, key=rank)

    def reserve[A: AllocOutline](
        self, candidates: Iterable[A], max_parallel: int, *, awaits_starts: bool = False
    ) -> list[A]:
        """Choose the candidates that may stop now, at most `max_parallel`. From then on they count as stopping.

        With `awaits_starts`, starting instances are left alone, and hold up the failing ones. That suits an operation
        that has no other way to pace itself, and that would only start the same again.
        """
        chosen: list[A] = []
        for alloc in self.ordered(candidates):
            if len(chosen) >= max_parallel:
                break
            if self.may_stop(alloc, max_parallel, awaits_starts=awaits_starts):
                self.set_status(alloc, Availability.STOPPING)
                chosen.append(alloc)
        return chosen

    def may_stop(self, alloc: AllocOutline, max_parallel: int, *, awaits_starts: bool = False) -> bool:
        """Whether this one instance may stop now."""
        if max_parallel < self.wanted and self._is_last_of_route(alloc):
            return False
        match self.status(alloc):
            case None:
                return True
            case Availability.AVAILABLE:
                return self.spare(max_parallel) > 0
            case Availability.FAILING:
                under_way = self.in_transition if awaits_starts else self.counts[Availability.STOPPING]
                return under_way < max_parallel
            case _:
                # an instance in transition may be about to serve, so it stops only if enough others are available
                return not awaits_starts and self.spare(max_parallel) >= 0

    def _is_last_of_route(self, alloc: AllocOutline) -> bool:
        """Whether the instance serves a route that another group has yet to take over, and no available peer does."""
        if alloc.id not in self._handing_over or self.status(alloc) in (None, Availability.FAILING):
            return False
        others = (self._instances.get(other) for other in self._handing_over if other != alloc.id)
        return Availability.AVAILABLE not in others

    def __str__(self) -> str:
        """For example: `2 of 3 instances are available (1 failing)`."""
        if self.absent_ingress:
            return (
                f"the agent of ingress node {self.absent_ingress} is restarting, and cannot update its routes"
            )
        gaps = [f"{self.counts[status]} {word}" for status, word in _WORDS.items() if self.counts[status]]
        if (missing := self.wanted - len(self._instances)) > 0:
            gaps.append(f"{missing} missing")
        if routed := len(self._handing_over & self._instances.keys()):
            gaps.append(f"{routed} with a route that another group has not taken over")
        total = max(self.wanted, len(self._instances))
        text = f"{self.counts[Availability.AVAILABLE]} of {total} instances are available"
        return f"{text} ({', '.join(gaps)})" if gaps else text
