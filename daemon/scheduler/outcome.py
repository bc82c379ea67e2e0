"""Builds the attempt from what was placed: the plan, the finished evaluation, and the follow-up evaluations. Pure."""

from collections.abc import Iterable

import msgspec

from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import EvalStatus, Trigger
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment, DeploymentChange
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.disruption import Disruption
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.plan import (
    AllocMark,
    AllocStop,
    Attempt,
    EvalInput,
    Hold,
    InPlaceUpdate,
    Plan,
)
from daemon.scheduler.fit.feasible import Check, class_eligibility
from daemon.scheduler.fit.targets import escapes
from daemon.scheduler.ids import Ids
from daemon.scheduler.place_group import Placed
from daemon.scheduler.reconcile.decision import GroupDecision
from daemon.scheduler.reconcile.reschedule import batched
from daemon.scheduler.reconcile.unfit_nodes import CANNOT_START, has_tried_all


class Outcome(msgspec.Struct):
    """Collects the parts of a plan, group by group."""

    input: EvalInput
    fleet: Fleet
    ids: Ids
    blocks: list[AllocBlock] = []
    allocs: list[Allocation] = []
    stops: list[AllocStop] = []
    in_place: list[InPlaceUpdate] = []
    marks: list[AllocMark] = []
    annotations: dict[str, GroupAnnotation] = {}
    failed: dict[str, AllocMetric] = {}
    queued: dict[str, int] = {}
    #: the groups whose placements `depends_on` has held back.
    held: dict[str, Hold] = {}
    budget_waits: dict[str, str] = {}
    later: list[tuple[int, Allocation]] = []
    #: (when, allocation): marked unknown now, and lost at that time.
    unknown: list[tuple[int, Allocation]] = []
    #: (when, allocation): lost now; its group is placed again at that time.
    delayed: list[tuple[int, Allocation]] = []
    #: checks of the groups that failed.
    eligibility: list[list[Check]] = []
    #: nodes that were full for a system job.
    full_nodes: list[str] = []
    #: a deployment that begins with this plan, and changes of existing ones.
    deployment: Deployment | None = None
    deployment_changes: list[DeploymentChange] = []

    def waits(self, decision: GroupDecision) -> None:
        """Add the parts of a group's decision that wait, and the allocations that are back."""
        self.later.extend(decision.later)
        if decision.is_gated:
            self.held[decision.name] = self.input.holds[decision.name]
        if decision.budget_wait is not None:
            self.budget_waits[decision.name] = decision.budget_wait.value
        self.unknown.extend(decision.unknown)
        self.delayed.extend(decision.delayed)
        self.marks.extend(AllocMark(alloc_id=alloc.id, reconnected=True) for alloc in decision.reconnected)

    def add(self, group: str, placed: Placed) -> None:
        """Add the placements of one group. A group may be placed in several steps."""
        self.blocks.extend(placed.blocks)
        self.allocs.extend(placed.allocs)
        self.stops.extend(placed.stops)
        self.marks.extend(placed.marks)
        self.queued[group] = self.queued.get(group, 0) + placed.failed
        if placed.evicted and group in self.annotations:
            before = self.annotations[group]
            evicted = before.preemptions + placed.evicted
            self.annotations[group] = msgspec.structs.replace(before, preemptions=evicted)
        if placed.metric is not None and has_tried_all(self.input.progress.get(group), placed.metric):
            self.held[group] = CANNOT_START
            self.queued[group] = 0
        elif placed.metric is not None:
            self.failed[group] = placed.metric
            if placed.needs_nodes:
                self.eligibility.append(placed.eligibility)

    def attempt(self, wants_nodes: Iterable[str] = ()) -> Attempt:
        """Build the attempt. `wants_nodes`: nodes whose allocations must be seen before the attempt counts."""
        evaluation, following = self._evaluations()
        return Attempt(
            plan=self._plan(),
            evaluation=evaluation,
            new_evals=tuple(following),
            wants_nodes=tuple(wants_nodes),
        )

    def _plan(self) -> Plan:
        source, job = self.input.evaluation, self.input.job
        row_of, epochs = self.fleet.row_of, self.fleet.epochs
        nodes = sorted({alloc.node_id for alloc in self.allocs})
        return Plan(
            eval_id=source.id,
            namespace=source.namespace,
            job_id=source.job_id,
            job_version=job.version if job else 0,
            priority=source.priority,
            all_at_once=bool(job and job.all_at_once),
            snapshot_index=self.input.index,
            uses_budget=bool(self.stops and (self.input.for_updates or self.input.for_moves)),
            blocks=tuple(self.blocks),
            allocs=tuple(self.allocs),
            node_epochs={node: int(epochs[row_of[node]]) for node in nodes},
            closed_homes=tuple(sorted(set().union(*self.input.closed_homes.values()))),
            stops=tuple(self.stops),
            in_place=tuple(self.in_place),
            marks=tuple(self.marks),
            annotations=self.annotations if source.annotate_plan else {},
            deployment=self.deployment,
            deployment_changes=tuple(self.deployment_changes),
        )

    def _evaluations(self) -> tuple[Evaluation, list[Evaluation]]:
        source = self.input.evaluation
        following: list[Evaluation] = []
        for due, allocs in batched(self.later):
            follow_up = self._new(Trigger.ALLOC_RESCHEDULE, EvalStatus.PENDING, wait_until_ns=due)
            following.append(follow_up)
            self.marks.extend(AllocMark(alloc_id=alloc.id, followup_eval_id=follow_up.id) for alloc in allocs)
        for due, allocs in batched(self.unknown):
            timeout = self._new(Trigger.MAX_DISCONNECT_TIMEOUT, EvalStatus.PENDING, wait_until_ns=due)
            following.append(timeout)
            self.marks.extend(
                AllocMark(alloc_id=alloc.id, unknown=True, followup_eval_id=timeout.id) for alloc in allocs
            )
        following.extend(self._after_stops())
        # like a stop, the end of the deployment is evaluated again when availability changes
        regressed = dict.fromkeys(self.input.regressed_groups, Disruption.DEPLOYMENT.value)
        done = msgspec.structs.replace(
            source,
            status=EvalStatus.COMPLETE,
            status_description="",
            deployment_id=self._deployment_id(),
            failed_tg_allocs=self.failed,
            queued_allocations=self.queued,
            snapshot_index=self.input.index,
            class_eligibility={},
            escaped_computed_class=False,
            quota_limit_reached="",
            budget_waits=regressed | self.budget_waits,
            awaited={name: each.reason for name, each in self.held.items() if not each.is_final},
            abandoned={name: each.reason for name, each in self.held.items() if each.is_final},
        )
        if not self.failed and not done.awaited:
            return done, following
        quota = self._quota_reached()
        if source.status == EvalStatus.BLOCKED:
            again = self._blocked_facts(quota)
            return (
                msgspec.structs.replace(
                    done,
                    status=EvalStatus.BLOCKED,
                    status_description=f"still {self._waiting_for(quota)}",
                    **again,
                ),
                following,
            )
        blocked = [
            self._new(
                Trigger.QUEUED_ALLOCS,
                EvalStatus.BLOCKED,
                status_description=self._waiting_for("" if node else quota),
                failed_tg_allocs=self.failed,
                queued_allocations=self.queued,
                awaited=done.awaited,
                abandoned=done.abandoned,
                snapshot_index=self.input.index,
                node_id=node,
                **self._blocked_facts("" if node else quota),
            )
            # a quota is not about one node, so one evaluation of the whole job waits for it
            for node in (["", *self.full_nodes] if quota else self.full_nodes or [""])
        ]
        return msgspec.structs.replace(done, blocked_eval=blocked[0].id), [*blocked, *following]

    def _deployment_id(self) -> str:
        """The deployment of the job's version. Clients wait for it before they report success."""
        job, found = self.input.job, self.deployment or self.input.deployment
        is_current = job is not None and found is not None and found.job_version == job.version
        return found.id if found is not None and is_current else self.input.evaluation.deployment_id

    def _quota_reached(self) -> str:
        """The name of the quota, if it has refused a placement."""
        quota = self.input.quota
        return quota.name if quota and any(metric.quota_exhausted for metric in self.failed.values()) else ""

    def _waiting_for(self, quota: str) -> str:
        if not self.failed:
            return "waiting for the dependencies of " + ", ".join(f'"{name}"' for name in list(self.held)[:5])
        if not quota:
            return "waiting for a node that can run the remaining allocations"
        return f'waiting for room in quota "{quota}"' + (" and on nodes" if self.eligibility else "")

    def _after_stops(self) -> list[Evaluation]:
        """Create evaluations for the time when lost work has stopped itself, and put their ids into the stops."""
        waits: dict[str, str] = {}
        evaluations = []
        for due, allocs in batched(self.delayed):
            evaluations.append(self._new(Trigger.ALLOC_RESCHEDULE, EvalStatus.PENDING, wait_until_ns=due))
            waits.update({alloc.id: evaluations[-1].id for alloc in allocs})
        self.stops = [
            msgspec.structs.replace(stop, followup_eval_id=waits[stop.alloc_id])
            if stop.alloc_id in waits
            else stop
            for stop in self.stops
        ]
        return evaluations

    def _new(self, trigger: Trigger, status: EvalStatus, **facts: object) -> Evaluation:
        source = self.input.evaluation
        fields: dict[str, object] = {
            "id": self.ids.uuid(),
            "namespace": source.namespace,
            "job_id": source.job_id,
            "type": source.type,
            "priority": source.priority,
            "triggered_by": trigger,
            "status": status,
            "previous_eval": source.id,
            "job_modify_index": self.input.job.job_modify_index if self.input.job else 0,
            "create_time_ns": self.input.now_ns,
            "modify_time_ns": self.input.now_ns,
        }
        return Evaluation(**(fields | facts))  # type: ignore[arg-type]

    def _blocked_facts(self, quota: str) -> dict[str, object]:
        """What can unblock the evaluation: the quota, and computed classes that could take any of the failed groups."""
        if quota and not self.eligibility:
            return {"quota_limit_reached": quota}
        if self.input.job is not None and _escaped(self.input.job, self.failed):
            return {"escaped_computed_class": True, "quota_limit_reached": quota}
        merged: dict[str, bool] = {}
        # groups that ask for the same share one list
        for checks in {id(each): each for each in self.eligibility}.values():
            for word, good in class_eligibility(self.fleet, checks).items():
                merged[word] = merged.get(word, False) or good
        # without any class it would seem to wait only for the quota
        escaped = bool(quota) and not merged
        return {"class_eligibility": merged, "escaped_computed_class": escaped, "quota_limit_reached": quota}


def _escaped(job: Job, failed: dict[str, AllocMetric]) -> bool:
    """True when a node's computed class does not say whether the node could take the failed groups."""
    constraints = list(job.constraints)
    for group in job.task_groups:
        if group.name in failed:
            constraints.extend(group.constraints)
            constraints.extend(constraint for task in group.tasks for constraint in task.constraints)
    return any(escapes(constraint) for constraint in constraints)
