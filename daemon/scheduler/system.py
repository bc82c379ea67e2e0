"""Schedules system and sysbatch jobs: one allocation of each group on every node that can take it. Pure.

Theory: a node that fails a constraint is not a failure. A node that is only full is a failure, and gets a blocked
evaluation of its own. An evaluation for one node considers that node only, and neither begins nor ends a deployment.
Canaries run on a percentage of the nodes that a change affects. They replace the old allocations there, and are marked
until promotion. A node without an allocation gets one whatever the deployment does; while canaries run, it gets one of
the previous version.
"""

import numpy as np

from daemon.fleet.columns import Mask, true_rows
from daemon.fleet.deltas import DISK_FULL
from daemon.fleet.fleet import Fleet
from daemon.jobspec.updates import changes_checks
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import UpdateStrategy
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.plan import Attempt, EvalInput
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.blocks import block_of
from daemon.scheduler.explain.nearest import explained
from daemon.scheduler.explain.report import GroupView, build_metric
from daemon.scheduler.fit.feasible import conjunction
from daemon.scheduler.generic import in_place, plan_stop
from daemon.scheduler.ids import Ids
from daemon.scheduler.nodewise import Nodewise, Targets
from daemon.scheduler.outcome import Outcome
from daemon.scheduler.place import Placer
from daemon.scheduler.place_group import GroupPlacer, Placed
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.take import take
from daemon.scheduler.reconcile.classify import stuck_on_lost_nodes
from daemon.scheduler.reconcile.decision import GroupDecision, Replace, Stop
from daemon.scheduler.reconcile.deployments import DeploymentLimits, Deployments
from daemon.scheduler.reconcile.pacing import Pacing
from daemon.scheduler.reconcile.reconciler import Reconciler, stop_all
from daemon.scheduler.system_backoff import delayed_failures
from daemon.scheduler.system_handover import SystemHandover


def system_attempt(input_: EvalInput, fleet: Fleet) -> Attempt:
    """One pass over a system or sysbatch job."""
    job = input_.job
    if job is None or job.stop:
        ids = Ids(input_.seed, input_.evaluation.id, input_.attempt)
        outcome = Outcome(input_, fleet, ids)
        reconciler = Reconciler(input_, lambda _alloc, _group: False)
        for decision in reconciler.run():
            outcome.stops.extend(plan_stop(stop) for stop in decision.stops)
            outcome.annotations[decision.name] = GroupAnnotation(stop=len(decision.stops))
        outcome.deployment_changes = reconciler.deployments.changes
        return outcome.attempt()
    return _System(input_, job, fleet).run()


class _System:
    """The pass over a wanted job."""

    def __init__(self, input_: EvalInput, job: Job, fleet: Fleet) -> None:
        self.input, self.job, self.fleet = input_, job, fleet
        ids = Ids(input_.seed, input_.evaluation.id, input_.attempt)
        self.outcome = Outcome(input_, fleet, ids)
        self.handover = SystemHandover(job, self.outcome)
        self.placer = Placer(input_, job, fleet, ids)
        self.nodes = {node.id: node for node in input_.nodes}
        self.versions = {old.version: old for old in input_.old_jobs}
        self.deployments = Deployments(job, input_.deployment, job.type == JobType.SYSBATCH)
        self.judge = Nodewise(
            job,
            self.versions,
            self.nodes,
            fleet,
            input_.now_ns,
            self.placer.serves,
            self.deployments.begins_anew,
            input_.evaluation.id,
        )
        self.new_id = ids.uuid()
        self.settled: dict[str, bool] = {}
        self.only = input_.evaluation.node_id
        self.everywhere: Mask = np.ones(fleet.length, dtype=np.bool_)
        if self.only:
            self.everywhere = np.zeros(fleet.length, dtype=np.bool_)
            row = fleet.row_of.get(self.only, -1)
            if row >= 0:
                self.everywhere[row] = True

    def run(self) -> Attempt:
        by_group: dict[str, list[Allocation]] = {}
        for alloc in self.input.allocs:
            if not self.only or alloc.node_id == self.only:
                by_group.setdefault(alloc.task_group, []).append(alloc)
        for group in self.job.task_groups:
            self._group(group, by_group.pop(group.name, []))
        for name, allocs in sorted(by_group.items()):
            self._stop(self.handover.defer(stop_all(self.job, name, allocs, self.nodes).stops))
        self._stop(self.handover.release())
        if not self.only and not self.input.regressed_groups:
            self.deployments.finish(self.settled)
        evaluation, now_ns = self.input.evaluation, self.input.now_ns
        self.outcome.deployment = self.deployments.new_deployment(evaluation, self.new_id, now_ns)
        self.outcome.deployment_changes = self.deployments.changes
        preemption = self.placer.preemption
        return self.outcome.attempt(preemption.wanted if preemption is not None else ())

    def _stop(self, stops: list[Stop]) -> None:
        for stop in stops:
            self.outcome.stops.append(plan_stop(stop))
            self.placer.plan.working.end(stop.alloc, is_lost=stop.client_status is not None)

    def _group(self, group: TaskGroup, allocs: list[Allocation]) -> None:
        checks = (*self.placer.location[:2], *self.placer.feasibility(group))
        targeted = conjunction(self.fleet, checks)
        lasting = [check for check in checks if check.kind != "device" and not check.is_about_driver]
        keeping = conjunction(self.fleet, lasting)
        driver_down = ~conjunction(self.fleet, [check for check in checks if check.kind == "driver_health"])
        if group.count <= 0:
            targeted = keeping = np.zeros(self.fleet.length, dtype=np.bool_)
        decision = GroupDecision(group.name)
        missing = self.everywhere.copy()
        targets = Targets(targeted, keeping, driver_down)
        destructive = self.judge.judge(group, allocs, targets, missing, decision)
        self._back_off(allocs, missing, decision)
        stuck = stuck_on_lost_nodes(allocs, self.nodes)
        decision.stops.extend(Stop(alloc, StopReason.NODE_LOST, ClientStatus.LOST) for alloc in stuck)
        self._stop(self.handover.defer(decision.stops))
        before, placed = len(self.outcome.blocks), Placed()
        if group.count > 0:
            self._place(group, decision, destructive, missing, placed)
        self.outcome.waits(decision)
        fresh = sum(block.count for block in self.outcome.blocks[before:])
        fresh += sum(not alloc.previous_allocation for alloc in placed.allocs)
        self.settled[group.name] = decision.settled and not fresh
        self.outcome.annotations[group.name] = GroupAnnotation(
            ignore=decision.ignored,
            place=fresh,
            preemptions=placed.evicted,
            stop=len(decision.stops),
            in_place_update=len(decision.in_place),
            destructive_update=sum(not request.canary for request in decision.destructive),
            canary=sum(request.canary for request in decision.destructive),
        )

    def _back_off(self, allocs: list[Allocation], missing: Mask, decision: GroupDecision) -> None:
        for due_ns, failed in delayed_failures(self.job, allocs, self.input.now_ns, self.input.evaluation.id):
            row = self.fleet.row_of.get(failed.node_id)
            if row is not None and missing[row]:
                missing[row] = False
                decision.held += 1
                if not failed.followup_eval_id:
                    decision.later.append((due_ns, failed))

    # -- the deployment ----------------------------------------------------------------------------

    def _roll(
        self,
        group: TaskGroup,
        deployment: DeploymentLimits,
        decision: GroupDecision,
        destructive: list[Allocation],
        new: int,
    ) -> None:
        """Choose which updates begin now, and which of them are canaries. `new`: the nodes that get an instance."""
        held = [
            alloc
            for alloc in self.input.allocs
            if alloc.task_group == group.name and not alloc.server_terminal
        ]
        marked = sum(deployment.is_canary(alloc) for alloc in held)
        wanted = 0
        if deployment.strategy is not None and destructive and not (deployment.paused or deployment.failed):
            if deployment.state is not None:
                wanted = max(0, deployment.state.desired_canaries - marked) if deployment.canarying else 0
            elif not deployment.deployment_id:
                wanted = deployment.first_canaries = canary_nodes(deployment.strategy, len(destructive))
        budget = wanted
        if deployment.open:
            budget = deployment.budget(held, self.job.job_modify_index, len(destructive))
        staying = self.handover.staying(group, [*destructive, *decision.in_place])
        candidates = [alloc for alloc in destructive if alloc.id not in staying]
        pacing = Pacing(self.input, group, decision)
        pacing.expect(new)
        decision.destructive = [
            Replace(alloc.index, alloc, tied=True, reason=StopReason.UPDATE, canary=bool(wanted))
            for alloc in pacing.updates(candidates, budget)
        ]
        decision.waiting = len(destructive) - len(decision.destructive)
        decision.ignored += decision.waiting
        decision.postpone_in_place(staying)
        rechecked = {
            number for number, old in self.versions.items() if changes_checks(old, self.job, group.name)
        }
        with_new_checks = [alloc for alloc in decision.in_place if alloc.job_version in rechecked]
        pacing.limit_in_place(with_new_checks, budget - len(decision.destructive))

    def _placer_of_missing(self, group: TaskGroup, deployment: DeploymentLimits) -> tuple[Placer, TaskGroup]:
        """While canaries run, nodes without an allocation get one of the previous version."""
        if deployment.canarying:
            older = [
                alloc.job_version
                for alloc in self.input.allocs
                if alloc.task_group == group.name and alloc.job_spec_index != self.job.job_modify_index
            ]
            base = self.versions.get(max(older, default=-1))
            old_group = base.group(group.name) if base is not None else None
            if base is not None and old_group is not None:
                return self.placer.of_version(base), old_group
        return self.placer, group

    # -- placing -----------------------------------------------------------------------------------

    def _place(
        self,
        group: TaskGroup,
        decision: GroupDecision,
        destructive: list[Allocation],
        missing: Mask,
        placed: Placed,
    ) -> None:
        deployment = self.deployments.group(group)
        outdated = len(destructive) + len(decision.in_place)
        view = self.placer.view(group, self.everywhere)
        metric = build_metric(view, with_scores=False)
        full: list[int] = []
        rows = np.flatnonzero(missing & view.ranker.mask).tolist()
        changing = self.placer.at(group, view.ranker, metric, placed)
        new = int((view.ranker.left[rows] > 0).sum())
        new = changing.quota.fitting(new) if changing.quota else new
        self._roll(group, deployment, decision, destructive, new)
        if not self.only:
            self.deployments.begin(
                group.name,
                deployment,
                outdated + new,
                ran=any(alloc.job_spec_index == self.job.job_modify_index for alloc in self.input.allocs),
                changing=outdated > 0,
            )
        member = self.placer.plan.deployment_id = self.deployments.member(group.name, self.new_id)
        self.outcome.in_place.extend(in_place(self.job, alloc, member) for alloc in decision.in_place)
        if group.name in self.input.holds and (rows or decision.destructive):
            decision.gate()
            decision.held += len(rows)
            self.outcome.held[group.name] = self.input.holds[group.name]
            return
        for request in decision.destructive:
            row = self.placer.plan.working.row(request.previous.node_id)
            if not changing.replace_at(request, row):
                _failed_at(changing, row, full)
        placer, wanted = self._placer_of_missing(group, deployment)
        ranker = view.ranker if placer is self.placer else placer.view(wanted, self.everywhere).ranker
        rows = np.flatnonzero(missing & view.ranker.mask & ranker.mask).tolist()
        chosen = self._fits(placer, wanted, ranker, rows)
        at = placer.at(wanted, ranker, metric, placed)
        self._fresh(at, chosen)
        taken = set(chosen)
        for rule in ranker.distinct:
            # these nodes are not full: a distinct rule forbids another allocation there
            taken.update(true_rows(~rule.open_rows(placer.plan.working)).tolist())
        for row in rows:
            if row in taken:
                continue
            if at.quota is not None:
                at.quota.lacks = ()
            if (at.quota is not None and at.quota.is_exhausted()) or not at.push_out(row, 0):
                _failed_at(at, row, full)
        if self.placer.preemption is not None and full:
            self.placer.preemption.want_rows(ranker, np.array(full, dtype=np.int64))
        for row in self._without_disk(view, missing):
            if row not in taken:
                full.append(row)
                placed.failed += 1
        self.outcome.add(group.name, placed)
        # a routed group that no node suits keeps its old instances, so the user must hear why
        is_leaving = bool(decision.stops) and not group.routed
        nothing = not (view.ranker.mask.any() or decision.ignored or is_leaving or self.only)
        if full or nothing:
            self._report(group, view, missing, full)
        if placed.over_quota:
            self.outcome.failed[group.name] = placed.with_quota(self.outcome.failed.get(group.name))

    def _without_disk(self, view: GroupView, missing: Mask) -> list[int]:
        """The rows that would get an allocation if their disk were not full."""
        rows = missing & (self.fleet.state == DISK_FULL)
        if rows.any():
            rows &= conjunction(self.fleet, (*view.location[:2], *view.feasibility))
        return list(true_rows(rows).tolist())

    def _fresh(self, at: GroupPlacer, rows: list[int]) -> None:
        """Place one allocation on each of these rows, which have room, as far as the quota allows."""
        quota = at.quota
        if at.ranker.units or at.group.csi_requests:
            for row in rows:
                if quota is None or quota.allows(row):
                    at.place_on(row, 0)
                else:
                    at.fail()
            return
        allowed = rows if quota is None else rows[: quota.fitting(len(rows))]
        if allowed:
            self.outcome.blocks.append(block_of(at, allowed, [0] * len(allowed)))
        if quota is not None:
            quota.take(len(allowed))
            if len(allowed) < len(rows) and quota.is_exhausted():
                at.fail(len(rows) - len(allowed))

    def _fits(self, placer: Placer, group: TaskGroup, ranker: Ranker, rows: list[int]) -> list[int]:
        """The rows that can take one allocation each. With distinct rules, each choice can close other rows."""
        if not ranker.distinct:
            return [row for row in rows if ranker.left[row] > 0]
        only = np.zeros(self.fleet.length, dtype=np.bool_)
        only[rows] = True
        return sorted(take(placer.view(group, only, one_a_row=True).ranker, len(rows)))

    def _report(self, group: TaskGroup, view: GroupView, missing: Mask, full: list[int]) -> None:
        if full:
            view.only = np.zeros(self.fleet.length, dtype=np.bool_)
            view.only[full] = True
        else:
            view.only = missing
        self.outcome.failed[group.name] = explained(view, max(0, len(full) - 1))
        self.outcome.eligibility.append([*self.placer.location, *view.feasibility])
        known = set(self.outcome.full_nodes)
        self.outcome.full_nodes.extend(
            self.fleet.ids[row] for row in full if self.fleet.ids[row] not in known
        )


def _failed_at(at: GroupPlacer, row: int, full: list[int]) -> None:
    """Record a failure on a row: it is full, unless the quota has refused the placement."""
    if not at.is_over_quota:
        full.append(row)
    at.fail()


def canary_nodes(strategy: UpdateStrategy, changing: int) -> int:
    """How many of the changing nodes get canaries first: a percentage, at most max_parallel."""
    return min(strategy.max_parallel, -(-strategy.canary * changing // 100))
