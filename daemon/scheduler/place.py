"""Places what the reconciler decided for a group, and explains failures. Pure.

Theory: the order is destructive updates, replacements, canaries, new placements. This module finds the nodes that a
group may use; place_group.py places the allocations on them.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from daemon.fleet.columns import Mask
from daemon.fleet.deltas import amounts
from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.resources import AllocatedResources
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.plan import EvalInput
from daemon.model.storage.host_paths import may_be_bound
from daemon.scheduler.colocation import beside_parent, colocation
from daemon.scheduler.context import PlanContext
from daemon.scheduler.explain.nearest import explained, for_group
from daemon.scheduler.explain.report import GroupView, build_metric
from daemon.scheduler.fit.distinct import InPlaceCheck, distinct_rules
from daemon.scheduler.fit.feasible import (
    DRIVER_CHECKS,
    Check,
    Suited,
    conjunction,
    location_checks,
    rows_of,
    suited,
)
from daemon.scheduler.fit.ports import port_ask
from daemon.scheduler.fit.tunnels import best_connected, broken_peers
from daemon.scheduler.fit.unit_ask import unit_ask
from daemon.scheduler.fit.volumes import GroupVolumes
from daemon.scheduler.ids import Ids
from daemon.scheduler.place_group import GroupPlacer, Placed
from daemon.scheduler.preempt.preempt import Preemption, enabled
from daemon.scheduler.quota import GroupQuota
from daemon.scheduler.rank.preferences import Preferences, preferences_of
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.reconcile.decision import GroupDecision, Replace
from daemon.scheduler.usage import group_resources
from daemon.scheduler.working import Working

#: these say nothing about an allocation that runs already.
_ONLY_FOR_NEW = (*DRIVER_CHECKS, "low_disk")


class Placer:
    """Places groups of one job on one fleet, one after the other."""

    def __init__(
        self,
        input_: EvalInput,
        job: Job,
        fleet: Fleet,
        ids: Ids,
        working: Working | None = None,
        preemption: Preemption | None = None,
    ) -> None:
        if working is None:
            quota = input_.quota
            budget = Budget(quota, input_.allocs) if quota is not None else None
            working = Working(fleet, input_.allocs, budget)
        self.plan = PlanContext(input_, job, fleet, ids, working)
        if preemption is None and (input_.displaces_inputs or enabled(input_.config.preemption_config, job)):
            preemption = Preemption(input_, working)
        self.preemption = preemption
        self.location = location_checks(job, fleet)
        self.volumes = GroupVolumes(input_, job, fleet, working.ended)
        self._checks: dict[str, list[Check]] = {}
        self._preferences: dict[str, Preferences] = {}
        #: of the groups that have a view.
        self._resources: dict[str, AllocatedResources] = {}
        self._in_place = InPlaceCheck(job, working)
        #: the last group and its result, if all its placements were new and none found a node.
        self._in_vain: tuple[TaskGroup, Placed] | None = None

    def of_version(self, job: Job) -> Placer:
        """A placer for another version of the job, in the same plan."""
        plan = self.plan
        return Placer(plan.input, job, plan.fleet, plan.ids, plan.working, self.preemption)

    def _location_of(self, group: TaskGroup) -> list[Check]:
        """The location checks, which the group's closed homes pass as if they were ready."""
        homes = self.plan.input.closed_homes.get(group.name)
        if not homes:
            return self.location
        *places, state = self.location
        mask = state.mask.copy()
        mask[[row for row in map(self.plan.working.row, homes) if row >= 0]] = True
        return [*places, Check(state.kind, state.reason, mask)]

    def feasibility(self, group: TaskGroup) -> list[Check]:
        """The checks that the group makes on nodes, evaluated once."""
        checks = self._checks.get(group.name)
        if checks is None:
            checks = suited(self.plan.job, group, self.plan.fleet).checks
            if may_be_bound(group) and group.uses_private_network:
                checks = [self._open_for_data(check, group) for check in checks]
            checks = self._checks[group.name] = [*checks, *self.volumes.checks(group)]
        return checks

    def _open_for_data(self, check: Check, group: TaskGroup) -> Check:
        """A node behind NAT that has the group's data is the only one on which it could run."""
        if check.kind != "nat":
            return check
        return Check(check.kind, check.reason, check.mask | self.volumes.nodes_with_data(group))

    def _preferences_of(self, group: TaskGroup) -> Preferences:
        preferences = self._preferences.get(group.name)
        if preferences is None:
            plan = self.plan
            preferences = self._preferences[group.name] = preferences_of(
                plan.job, group, plan.fleet, plan.input.config, plan.input.failures
            )
        return preferences

    def serves(self, alloc: Allocation, group: TaskGroup) -> bool:
        """True when the allocation can stay on its node under the newest spec."""
        fleet, working = self.plan.fleet, self.plan.working
        row = working.row(alloc.node_id)
        if row < 0 or not fleet.alive[row]:
            return False
        checks = (*self.location[:2], *self.feasibility(group))
        if not all(check.mask[row] or check.kind in _ONLY_FOR_NEW for check in checks):
            return False
        if not self._in_place.may_stay(row, group):
            return False
        return bool((working.staying(row) <= fleet.capacity[:, row]).all())

    def view(
        self,
        group: TaskGroup,
        only: Mask | None = None,
        *,
        one_a_row: bool = False,
        besides: Sequence[Check] = (),
    ) -> GroupView:
        """Masks and ranks of a group for the plan made so far.

        `only`: consider only these rows. `besides`: additional checks.
        """
        job, fleet, working = self.plan.job, self.plan.fleet, self.plan.working
        location = self._location_of(group)
        found: Suited | None = None
        if only is None and not besides and not may_be_bound(group) and location is self.location:
            found = suited(job, group, fleet)
            checks, mask, rows = found.checks, found.mask, found.rows
        else:
            checks = [*self.feasibility(group), *besides]
            mask = conjunction(fleet, (*location, *checks))
            if only is not None:
                mask = mask & only
            rows = rows_of(fleet, mask)
        resources = self._resources[group.name] = group_resources(group, self.plan.input.config)
        ranker = Ranker(
            working,
            group.name,
            mask=mask,
            rows=rows,
            ask=amounts(resources.usage),
            desired=group.count,
            ports=port_ask(group),
            distinct=[*distinct_rules(job, group, working), *self.volumes.single_writer(group)],
            preferences=self._preferences_of(group),
            one_a_row=one_a_row,
            units=unit_ask(group),
        )
        forbidden = self.plan.input.forbidden_pools
        return GroupView(job, group.name, fleet, location, checks, ranker, only, found, forbidden)

    def at(
        self, group: TaskGroup, ranker: Ranker, metric: AllocMetric, placed: Placed | None = None
    ) -> GroupPlacer:
        """Create the placer of one group, with the ranker of one of its views."""
        budget = self.plan.working.budget
        quota = GroupQuota(budget, self._resources[group.name], ranker) if budget is not None else None
        return GroupPlacer(self.plan, group, ranker, metric, placed or Placed(), self.preemption, quota)

    def place(self, group: TaskGroup, decision: GroupDecision) -> Placed:
        """Find nodes for everything that the decision asks for."""
        if not decision.placements:
            return Placed()
        again = self._reuse_last_failure(group, decision)
        if again is not None:
            return again
        self._in_vain = None
        shared = []
        if self.plan.job.colocate:
            shared.append(colocation(self.plan, group, lambda each, only: self.view(each, only).ranker))
        elif self.plan.input.home is not None:
            shared.append(beside_parent(self.plan, self.plan.input.home))
        if group.uses_private_network:
            shared += self._around_broken_pairs(group, decision)
        view = self.view(group, besides=shared)
        at = self.at(group, view.ranker, build_metric(view))
        if self.volumes.needs_checks_per_alloc(group):
            view = self._by_volume(at, decision, view, shared)
        else:
            for request in (*decision.destructive, *decision.replacements):
                at.replace(request)
            if decision.canaries:
                at.fresh(decision.canaries, canary=True)
            if decision.fresh:
                at.fresh(decision.fresh)
        placed = at.placed
        if self.preemption is not None and (placed.needs_nodes or placed.evicted):
            # ask for all suitable nodes, so that the best one is taken and not the first one seen.
            self.preemption.want(view)
        if placed.over_quota:
            placed.metric = placed.with_quota(
                explained(view, 0) if placed.failed > placed.over_quota else None
            )
            placed.eligibility = [*self.location, *view.feasibility] if placed.needs_nodes else []
        elif placed.failed:
            placed.metric = explained(view, placed.failed - 1)
            placed.eligibility = [*self.location, *view.feasibility]
            is_all = placed.failed == len(decision.fresh) == decision.placements
            # writers and claims of volumes are known by the group's name, so such groups are never the same
            if is_all and self.preemption is None and not self.plan.input.allocs and not may_be_bound(group):
                self._in_vain = group, placed
        return placed

    def _around_broken_pairs(self, group: TaskGroup, decision: GroupDecision) -> list[Check]:
        """Instances with data of their own have no choice, and neither has a run beside its parent."""
        plan, working = self.plan, self.plan.working
        broken = broken_peers(plan.fleet)
        if not broken or self.volumes.needs_checks_per_alloc(group) or plan.input.home is not None:
            return []
        ranker = self.view(group).ranker
        room = ranker.left.copy()
        for request in (*decision.destructive, *decision.replacements):
            if request.tied and (row := working.row(request.previous.node_id)) >= 0:
                room[row] += 1
        job_rows = {working.row(alloc.node_id) for alloc in plan.input.allocs if not alloc.terminal}
        return [best_connected(broken, job_rows, ranker.mask, room, decision.placements)]

    def _reuse_last_failure(self, group: TaskGroup, decision: GroupDecision) -> Placed | None:
        """Reuse the result of the last group, if this one asks for the same under another name.

        Generated job files can have thousands of such groups, and explaining a failure takes longer than the search.
        """
        if self._in_vain is None:
            return None
        last, placed = self._in_vain
        is_same = len(decision.fresh) == decision.placements == placed.failed
        if not is_same or placed.metric is None or replace(group, name=last.name) != last:
            return None
        return replace(placed, metric=for_group(placed.metric, last.name, group.name))

    def _by_volume(
        self, whole: GroupPlacer, decision: GroupDecision, view: GroupView, shared: list[Check]
    ) -> GroupView:
        """Place one at a time, each on the nodes that have its volumes. Returns the view of the last failure."""
        group, placed = whole.group, whole.placed
        fresh = [(index, True) for index in decision.canaries] + [(index, False) for index in decision.fresh]
        requests: list[tuple[int, Replace | None, bool]] = [
            *((request.index, request, False) for request in (*decision.destructive, *decision.replacements)),
            *((index, None, canary) for index, canary in fresh),
        ]
        for index, request, canary in requests:
            count, failed = len(placed.allocs), placed.failed
            previous = request.previous if request is not None else None
            own = self.view(group, besides=[*self.volumes.own(group, index, previous), *shared])
            at = self.at(group, own.ranker, whole.metric, placed)
            if request is not None:
                at.replace(request)
            else:
                at.place_each([index], canary=canary)
            if len(placed.allocs) > count:
                self.volumes.took(group, placed.allocs[-1], previous)
            elif placed.failed > failed:
                view = own
        return view
