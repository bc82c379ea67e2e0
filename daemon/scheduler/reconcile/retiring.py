"""A group that was removed, or scaled to 0, while its routes move to another one. Pure.

Theory: after a failed deployment, its instances may be the only ones that work, and for a long time. So those that are
still needed are treated as under a paused deployment of their own version: they are moved, and replaced when they fail
or are lost, but none is added or updated.
"""

from msgspec.structs import replace

from daemon.health.budget import Budget
from daemon.model.alloc import Allocation
from daemon.model.enums import DeploymentStatus
from daemon.model.job import Job
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.scheduler.reconcile.decision import GroupDecision
from daemon.scheduler.reconcile.deployments import Deployments
from daemon.scheduler.reconcile.facts import JobFacts
from daemon.scheduler.reconcile.group_pass import GroupPass
from daemon.scheduler.reconcile.handover import Handover


def keep_until_replaced(job: JobFacts, stopped: GroupDecision, allocs: list[Allocation]) -> GroupDecision:
    """Correct the decision to stop the whole group: as many instances stay as its successors lack."""
    kept = _needed(job, stopped.name, allocs)
    if all(alloc.terminal for alloc in kept):
        return stopped
    decision = _maintain(job, job.versions[kept[0].job_version], kept)
    ids = {alloc.id for alloc in kept}
    decision.stops += [stop for stop in stopped.stops if stop.alloc.id not in ids]
    decision.budget_wait = Disruption.HANDOVER
    return decision


def _needed(job: JobFacts, name: str, allocs: list[Allocation]) -> list[Allocation]:
    """The most available ones first."""
    availability = job.input.for_updates.get(name)
    if availability is None:
        return []
    budget = Budget(availability)
    handover = Handover(job)
    deployment = job.deployments.current
    has_failed = deployment is not None and deployment.status is DeploymentStatus.FAILED
    kept: list[Allocation] = []
    for alloc in reversed(budget.ordered(filter(_is_wanted, allocs))):
        # the successor may need the room of a failing one
        is_in_the_way = budget.status(alloc) is Availability.FAILING and not has_failed
        if len(kept) < handover.lacking(alloc) and not is_in_the_way:
            kept.append(alloc)
    # a start-first replacement shares the place of the allocation that it overlaps
    ids = {alloc.id for alloc in kept}
    overlapping = [alloc for alloc in allocs if alloc.overlaps in ids and alloc.id not in ids]
    return [*kept, *filter(_is_wanted, overlapping)]


def _is_wanted(alloc: Allocation) -> bool:
    if alloc.is_canary or alloc.desired_transition.by_user:
        return False
    return alloc.awaits_replacement or not alloc.server_terminal


def _maintain(job: JobFacts, old: Job, kept: list[Allocation]) -> GroupDecision:
    group = old.group(kept[0].task_group)
    assert group is not None
    no_deployment = Deployments(old, None, job.batch)
    facts = JobFacts(job.input, old, job.batch, job.nodes, no_deployment, lambda _alloc, _group: True)
    paused = GroupPass(facts, replace(group, count=max(group.count, len(kept))), kept)
    paused.deployment.paused = True
    decision = paused.run()
    replacements = [replace(request, version=old) for request in decision.replacements]
    return replace(decision, replacements=replacements, in_place=[])
