"""A removed group keeps serving its routes until the groups that take them over are available. Pure."""

from __future__ import annotations

from daemon.health.budget import Budget
from daemon.model.alloc import Allocation
from daemon.model.disruption import Availability, Disruption
from daemon.model.route_changes import shared_resource, successor_groups
from daemon.scheduler.reconcile.decision import GroupDecision
from daemon.scheduler.reconcile.facts import JobFacts


def keep_until_replaced(job: JobFacts, decision: GroupDecision) -> None:
    """Take back as many stops of a removed group as its successors lack available instances."""
    availability = job.input.for_updates.get(decision.name)
    if availability is None:
        return
    stops = []
    kept = 0
    lacking: dict[int, int] = {}
    for stop in decision.stops:
        alloc = stop.alloc
        if alloc.job_version not in lacking:
            lacking[alloc.job_version] = _lacking(job, alloc)
        is_serving = availability.instances.get(alloc.id, Availability.FAILING).is_serving
        if is_serving and kept < lacking[alloc.job_version]:
            kept += 1
            decision.budget_wait = Disruption.HANDOVER
        else:
            stops.append(stop)
    decision.stops = stops


def _lacking(job: JobFacts, alloc: Allocation) -> int:
    old = job.versions.get(alloc.job_version)
    removed = old.group(alloc.task_group) if old is not None else None
    if old is None or removed is None:
        return 0
    successors = successor_groups(old, removed.name, job.job)
    if shared_resource(removed, successors):
        return 0
    lacking = 0
    for group in successors:
        availability = job.input.for_updates.get(group.name)
        if availability is not None and group.update is not None and group.update.max_parallel:
            lacking = max(lacking, -Budget(availability).spare(max_parallel=0))
    return lacking
