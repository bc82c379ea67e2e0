"""Keeps the placements of one group within the quota of the job's namespace. Pure.

Theory: most groups count the same on every node, so one division says how many fit, before any node is searched. With
cores or devices the charge depends on the node: on the speed of its cores, and on the models of its devices. Then the
least charge is checked first, and the exact one on each node that is chosen. A node on which it does not fit is passed
over.
"""

from collections.abc import Callable

from daemon.model.resources import AllocatedResources
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.quota import add_devices, charge_of
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.usage import with_units


class GroupQuota:
    """The plan's budget, as one group sees it."""

    __slots__ = ("_least", "_ranker", "_resources", "budget", "has_passed_over", "lacks")

    def __init__(self, budget: Budget, resources: AllocatedResources, ranker: Ranker) -> None:
        self.budget = budget
        self._resources = resources
        self._ranker = ranker
        self._least = charge_of(resources)
        for _, request in ranker.units.devices:
            add_devices(self._least, request.name, request.count)
        #: why the quota has refused a placement; empty: it has not.
        self.lacks: tuple[str, ...] = ()
        #: the refusal depends on the node, so another node may help.
        self.has_passed_over = False

    def fitting(self, wanted: int) -> int:
        """How many of the wanted allocations fit at most."""
        return self.budget.fitting(self._least, wanted)

    def is_exhausted(self) -> bool:
        """True when one more allocation fits on no node."""
        if self.fitting(1):
            return False
        self.lacks = self.budget.lacks(self._least)
        return True

    def allows(self, row: int) -> bool:
        """True when one more allocation fits with the cores and devices that it would get on the row."""
        assigned = self._ranker.assigned(row) if self._ranker.units else None
        charge = self._least if assigned is None else charge_of(with_units(self._resources, assigned))
        lacks = self.budget.lacks(charge)
        if lacks:
            self.lacks, self.has_passed_over = lacks, True
        return not lacks

    def first_allowed(self, pick: Callable[[], int]) -> int:
        """The best row that the quota allows, or -1. Better ones stay closed until the ranker is refreshed."""
        while (row := pick()) >= 0 and self._ranker.units and not self.allows(row):
            self._ranker.close([row])
        return row

    def take(self, count: int) -> None:
        """The plan places allocations without cores or devices."""
        self.budget.take(self._least, count)
