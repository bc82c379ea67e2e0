"""Adds the availability of instances to the scheduler's input, where it may stop some or end a deployment. Pure."""

from collections import defaultdict

from msgspec.structs import replace

from daemon.health.availability import Assessor, Purpose
from daemon.health.regressions import regressions
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route_changes import successor_groups
from daemon.model.scheduling.plan import EvalInput
from daemon.state.state import State


def with_availability(state: State, item: EvalInput) -> EvalInput:
    """The input with the availability of the groups that an update or a move disrupts."""
    job = item.job
    if job is None or job.stop or not item.allocs:
        return item
    if job.type not in (JobType.SERVICE, JobType.SYSTEM):
        return item
    by_group: defaultdict[str, list[Allocation]] = defaultdict(list)
    for alloc in item.allocs:
        if not alloc.server_terminal or (job.type is JobType.SYSTEM and alloc.awaits_volume):
            by_group[alloc.task_group].append(alloc)
    handing_over = [
        group
        for old in item.old_jobs
        for group in old.task_groups
        if group.name in by_group and successor_groups(old, group.name, job)
    ]
    groups = {group.name: group for group in job.task_groups}
    groups |= {group.name: group for group in handing_over if job.running_group(group.name) is None}
    for_updates = {}
    for_moves = {}
    for group in groups.values():
        allocs = by_group[group.name]
        if group.once:
            continue
        if handing_over or _is_changing(job, group, allocs):
            for_updates[group.name] = Assessor(state, job, group, Purpose.UPDATE, item.now_ns).of_group(
                allocs
            )
        if job.type is JobType.SERVICE and any(alloc.is_leaving for alloc in allocs):
            for_moves[group.name] = Assessor(state, job, group, Purpose.MOVE, item.now_ns).of_group(allocs)
    regressed = _regressed_groups(state, job, item)
    return replace(item, for_updates=for_updates, for_moves=for_moves, regressed_groups=regressed)


def _regressed_groups(state: State, job: Job, item: EvalInput) -> tuple[str, ...]:
    deployment = item.deployment
    if deployment is None or deployment.job_version != job.version or not deployment.may_succeed:
        return ()
    return tuple(each.group for each in regressions(state, deployment, item.now_ns))


def _is_changing(job: Job, group: TaskGroup, allocs: list[Allocation]) -> bool:
    """Whether the group has allocations of an older version, or too many."""
    if job.type is JobType.SERVICE and len(allocs) > group.count:
        return True
    return any(alloc.job_spec_index != job.job_modify_index for alloc in allocs)
