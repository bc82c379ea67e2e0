"""Schedules service and batch jobs: reconcile, place, report. Pure."""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.scheduling.annotation import GroupAnnotation
from daemon.model.scheduling.plan import AllocStop, Attempt, EvalInput, InPlaceUpdate
from daemon.model.scheduling.stops import STOP_DESCRIPTIONS, StopReason
from daemon.scheduler.ids import Ids
from daemon.scheduler.outcome import Outcome
from daemon.scheduler.place import Placer
from daemon.scheduler.place_group import Placed
from daemon.scheduler.reconcile.decision import GroupDecision, Replace, Stop
from daemon.scheduler.reconcile.reconciler import Reconciler


def plan_stop(stop: Stop) -> AllocStop:
    """The stop as the plan contains it."""
    return AllocStop(
        alloc_id=stop.alloc.id,
        node_id=stop.alloc.node_id,
        desired_description=STOP_DESCRIPTIONS[stop.reason],
        reason=stop.reason,
        client_status=stop.client_status,
        next_allocation=stop.next_allocation,
    )


def in_place(job: Job, alloc: Allocation, deployment_id: str) -> InPlaceUpdate:
    """The allocation continues under the newest job version, and joins its deployment, if there is one."""
    return InPlaceUpdate(
        alloc_id=alloc.id,
        node_id=alloc.node_id,
        job_version=job.version,
        job_spec_index=job.job_modify_index,
        allocated_resources=alloc.allocated_resources,
        deployment_id=deployment_id,
    )


def generic_attempt(input_: EvalInput, fleet: Fleet) -> Attempt:
    """One pass over a service or batch job."""
    ids = Ids(input_.seed, input_.evaluation.id, input_.attempt)
    outcome = Outcome(input_, fleet, ids)
    placer = Placer(input_, input_.job, fleet, ids) if input_.job else None
    serves = placer.serves if placer else lambda _alloc, _group: False
    reconciler = Reconciler(input_, serves)
    decisions = reconciler.run()
    deployments, new_id = reconciler.deployments, ids.uuid()
    outcome.deployment = deployments.new_deployment(input_.evaluation, new_id, input_.now_ns)
    outcome.deployment_changes = deployments.changes
    for decision in decisions:
        for stop in decision.stops:
            outcome.stops.append(plan_stop(stop))
            if placer:
                placer.plan.working.end(stop.alloc, is_lost=stop.client_status is not None)
        outcome.waits(decision)
        if input_.evaluation.annotate_plan:
            outcome.annotations[decision.name] = _annotation(decision)
    for decision in decisions:
        if placer is None or input_.job is None:
            continue
        group = input_.job.group(decision.name)
        if group is not None or decision.placements:
            outcome.queued[decision.name] = 0
        for each in _place_older(placer, decision):
            outcome.add(decision.name, each)
        if group is None:
            continue
        member = deployments.member(group.name, new_id)
        outcome.in_place.extend(in_place(input_.job, alloc, member) for alloc in decision.in_place)
        placer.plan.deployment_id = member
        placed = placer.place(group, decision)
        outcome.add(group.name, placed)
        if member and placed.unreplaced:
            for each in _place_older(placer, _as_they_were(input_, group.name, placed.unreplaced)):
                # they stay queued for the newest version, whose blocked evaluation will update them
                outcome.add(group.name, replace(each, failed=0, metric=None))
        # a new allocation that finds no room must not use up the max_parallel of the update
        if spare := decision.spare[: min(placed.failed, len(decision.fresh))]:
            outcome.add(group.name, placer.place(group, GroupDecision(group.name, destructive=spare)))
    if placer is not None:
        placer.plan.working.close()
    preemption = placer.preemption if placer is not None else None
    return outcome.attempt(preemption.wanted if preemption is not None else ())


def _place_older(placer: Placer, decision: GroupDecision) -> Iterator[Placed]:
    for version, older in decision.split_by_version():
        if (group := version.group(decision.name)) is not None:
            yield placer.of_version(version).place(group, older)


def _as_they_were(input_: EvalInput, name: str, requests: list[Replace]) -> GroupDecision:
    """If the version of a deployment fits nowhere, drained and lost allocations are replaced with their own."""
    versions = {each.version: each for each in input_.old_jobs}
    return GroupDecision(
        name,
        replacements=[
            replace(each, version=versions.get(each.previous.job_version))
            for each in requests
            if each.reason is not StopReason.UPDATE and not each.reschedule
        ],
    )


def _annotation(decision: GroupDecision) -> GroupAnnotation:
    now = sum(1 for request in decision.replacements if request.reschedule)
    return GroupAnnotation(
        ignore=decision.ignored,
        place=len(decision.fresh) + len(decision.replacements) - now - decision.migrated,
        migrate=decision.migrated,
        stop=sum(stop.reason is not StopReason.MIGRATION for stop in decision.stops),
        in_place_update=len(decision.in_place),
        destructive_update=len(decision.destructive),
        canary=len(decision.canaries),
        reschedule_now=now,
        reschedule_later=len(decision.later),
    )
