"""Applies the disruption budget to the voluntary stops of one pass over a group. Pure.

Theory: a mark of a drain or a rebalance is only a request, and may have waited for room for a long time. So the budget
is asked here, when the stop is decided. What it holds back is noted in the evaluation, and the leader evaluates the
job again when the availability has changed. If the input has no availability for the group, nothing is held back.
"""

from collections.abc import Iterable
from functools import cached_property

from daemon.health.budget import Budget
from daemon.model.alloc import Allocation
from daemon.model.job import TaskGroup
from daemon.model.monitoring.health import migrate_rules
from daemon.model.policies import START_FIRST
from daemon.model.releases.start_order import starts_first
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.model.scheduling.plan import EvalInput
from daemon.scheduler.reconcile.decision import GroupDecision


class Pacing:
    """The budget of one group, as its `update` block and its `migrate` block see it."""

    def __init__(self, input_: EvalInput, group: TaskGroup, decision: GroupDecision) -> None:
        self._input = input_
        self._group = group
        self._decision = decision
        for_updates = input_.for_updates.get(group.name)
        for_moves = input_.for_moves.get(group.name)
        self._max_parallel = group.update.max_parallel if group.update is not None else 0
        self._updates = Budget(for_updates) if for_updates and self._max_parallel else None
        self._moves = Budget(for_moves) if for_moves else None

    @property
    def paces_updates(self) -> bool:
        return self._updates is not None

    @cached_property
    def starts_first(self) -> bool:
        """Whether its updates start the replacement first."""
        name = self._group.name
        running = {
            alloc.job_version
            for alloc in self._input.allocs
            if alloc.task_group == name and not alloc.terminal
        }
        older = (version.group(name) for version in self._input.old_jobs if version.version in running)
        return starts_first(self._group, filter(None, older))

    def status(self, alloc: Allocation) -> Availability | None:
        """None if it is not known."""
        budget = self._moves if self._updates is None else self._updates
        return budget.status(alloc) if budget is not None else None

    def is_serving(self, alloc: Allocation) -> bool:
        status = self.status(alloc)
        return status is not None and status.is_serving

    def hold(self, disruption: Disruption) -> None:
        """Note that a stop waits for other instances."""
        self._decision.budget_wait = disruption

    def expect(self, additional: int) -> None:
        """A system group grows by so many instances in this pass."""
        if self._updates is not None:
            self._updates.wanted += additional

    def forget_stopped(self) -> None:
        """Leave out the instances that the pass has stopped so far."""
        for budget in filter(None, (self._updates, self._moves)):
            for stop in self._decision.stops:
                budget.remove(stop.alloc)

    def updates(self, outdated: list[Allocation], limit: int, *, in_place: bool = False) -> list[Allocation]:
        """Those that may be updated now. `limit`: how many the deployment allows."""
        budget = self._updates
        if budget is None or not limit:
            return outdated[:limit]
        self._give_up_unproven(budget, outdated)
        wanted = budget.ordered(outdated)[:limit]
        if self.starts_first and not in_place:
            return wanted
        chosen = self._reserve(budget, wanted, self._max_parallel)
        if len(chosen) < len(wanted):
            self.hold(Disruption.DEPLOYMENT)
        return chosen

    def limit_in_place(self, with_new_checks: list[Allocation], limit: int) -> None:
        """A wrong check takes an instance out of service, so such updates in place are paced like replacements."""
        if self.paces_updates and with_new_checks:
            chosen = {alloc.id for alloc in self.updates(with_new_checks, limit, in_place=True)}
            self._decision.postpone_in_place({alloc.id for alloc in with_new_checks} - chosen)

    def _give_up_unproven(self, budget: Budget, outdated: list[Allocation]) -> None:
        """A correction does not wait for the `healthy_deadline` of a version that has never worked, or is all down."""
        is_down = not any(map(self.is_serving, outdated))
        stable = {version.version for version in self._input.old_jobs if version.stable}
        for alloc in outdated:
            is_unproven = alloc.job_version not in stable and not alloc.is_healthy
            if (is_unproven or is_down) and budget.status(alloc) is Availability.STARTING:
                budget.set_status(alloc, Availability.FAILING)

    def repairs(self, allocs: Iterable[Allocation]) -> list[Allocation]:
        """The failing ones that may be replaced now."""
        if self._updates is None:
            return []
        failing = [alloc for alloc in allocs if self.status(alloc) is Availability.FAILING]
        return self._updates.reserve(failing, self._max_parallel, awaits_starts=True)

    def may_retire(self, alloc: Allocation) -> bool:
        """Whether an instance may stop whose successor runs already. If so, it no longer counts."""
        budget = self._updates
        if budget is None:
            return True
        # its successor is meant to leave no gap, so the group's last instance stays even if `count` is 1
        gaps = min(self._max_parallel, budget.wanted - 1)
        if self.is_serving(alloc) and not budget.may_stop(alloc, gaps):
            self.hold(Disruption.DEPLOYMENT)
            return False
        budget.remove(alloc)
        return True

    def may_end_overlap(self, old: Allocation) -> bool:
        """Whether an instance may stop whose start-first replacement is available. Others may have failed meanwhile."""
        budget, max_parallel = self._updates, self._max_parallel
        if old.is_leaving:
            budget = self._moves
            max_parallel = old.desired_transition.batch_size or max(
                1, migrate_rules(self._group).max_parallel
            )
        return budget is None or bool(self._reserve(budget, [old], max_parallel))

    def moves(self, marked: list[Allocation]) -> list[Allocation]:
        """Those that may move now."""
        rules = migrate_rules(self._group)
        if self._moves is None or rules.order == START_FIRST:
            return marked
        return self._reserve(self._moves, marked, max(1, rules.max_parallel))

    def may_reschedule(self, alloc: Allocation) -> bool:
        """Whether a replacement that a user has asked for may begin now."""
        batch_size = alloc.desired_transition.batch_size
        if self._moves is None or not batch_size or self._reserve(self._moves, [alloc], batch_size):
            return True
        self.hold(Disruption.RESTART)
        return False

    def _reserve(self, budget: Budget, candidates: list[Allocation], max_parallel: int) -> list[Allocation]:
        chosen = budget.reserve(candidates, max_parallel)
        for view in filter(None, (self._updates, self._moves)):
            for alloc in chosen:
                view.set_status(alloc, Availability.STOPPING)
        return chosen
