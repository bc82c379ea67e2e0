"""QuotaGate: decides which placements of a plan its namespace's quota allows, when the plan is applied. Pure.

Theory: workers plan with usage that may be out of date, and a new leader knows nothing of the plans of the old one.
The log has one order, so this check is the one that counts. Preemption makes room on nodes, never in a quota.
"""

from __future__ import annotations

from daemon.model.alloc import Allocation
from daemon.model.budget import Budget
from daemon.model.enums import DesiredStatus
from daemon.model.resources import AllocatedResources
from daemon.state.allocs.table import AllocTable
from daemon.state.commands import PlanApply
from daemon.state.quotas import QuotaLedger


class QuotaGate:
    """The quota during one plan."""

    __slots__ = ("_budget", "_ledger", "reason", "replaced")

    def __init__(self, ledger: QuotaLedger, budget: Budget, allocs: AllocTable, command: PlanApply) -> None:
        self._ledger = ledger
        self._budget = budget
        #: id of a placement -> the allocation that stops if it is stored.
        self.replaced: dict[str, Allocation] = {}
        #: why the last placement was refused.
        self.reason = ""
        if command.stops:
            allocs.expect([stop.alloc_id for stop in command.stops])
        for stop in command.stops:
            alloc = allocs.bare(stop.alloc_id) if stop.desired_status == DesiredStatus.STOP else None
            if alloc is None or alloc.namespace != command.namespace:
                continue
            if stop.replaced_by:
                self.replaced[stop.replaced_by] = alloc
            else:
                budget.stop(alloc, is_lost=stop.client_status is not None)

    def admit(
        self, resources: AllocatedResources, count: int = 1, instead_of: Allocation | None = None
    ) -> int:
        """Take room for as many of the allocations as fit, and return their number."""
        budget, charge = self._budget, self._ledger.charge(resources)
        budget.credit = budget.held_by(instead_of) if instead_of is not None else {}
        fitting = budget.fitting(charge, count)
        if fitting:
            budget.take(charge, fitting, instead_of)
        if fitting < count:
            self.reason = "; ".join(budget.lacks(charge))
        return fitting
