"""Finds out where else the jobs of a node could run, before that node is removed. Pure."""

from collections.abc import Iterator
from typing import NamedTuple

from daemon.fleet.columns import Mask
from daemon.fleet.fleet import Fleet
from daemon.model.enums import JobStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.runs.job_kinds import is_parent
from daemon.scheduler.fit.feasible import conjunction, feasibility_checks, location_checks, suited
from daemon.state.state import State

#: so many nodes are asked whether they could start a group.
_CANDIDATES_MAX = 3
#: these checks fail only for a while.
_PASSING = ("state", "driver_health")


class LastInstances(NamedTuple):
    """A group of a service that runs on no other node, so that a drain stops it before a replacement is proven."""

    job: Job
    group: TaskGroup
    candidates: list[Node]


def tied_jobs(state: State, fleet: Fleet, node_id: str) -> Iterator[Job]:
    """The jobs with a group that suits this node and no other, also if none of their allocations exists now."""
    row = fleet.row_of.get(node_id)
    if row is None:
        return
    for job in state.jobs():
        has_ended = job.stop or (job.status == JobStatus.DEAD and not is_parent(job))
        if has_ended or job.parent_id:
            continue
        masks = (_ever_suited(job, group, fleet) for group in job.task_groups)
        if any(mask[row] and mask.sum() == 1 for mask in masks):
            yield job


def _ever_suited(job: Job, group: TaskGroup, fleet: Fleet) -> Mask:
    checks = (*location_checks(job, fleet), *feasibility_checks(job, group, fleet))
    return conjunction(fleet, [check for check in checks if check.kind not in _PASSING])


def last_instances(state: State, fleet: Fleet, node_id: str) -> Iterator[LastInstances]:
    """Groups with volumes are left out, because the move of a volume checks its destination."""
    running = [alloc for alloc in state.allocs_by_node(node_id) if alloc.all_run and not alloc.terminal]
    for namespace, job_id, name in sorted(
        {(each.namespace, each.job_id, each.task_group) for each in running}
    ):
        job = state.job(namespace, job_id)
        if job is None or job.type is not JobType.SERVICE:
            continue
        group = job.group(name)
        if group is None or group.volumes:
            continue
        siblings = (alloc for alloc in state.allocs_by_job(namespace, job_id) if alloc.task_group == name)
        if any(alloc.node_id != node_id and alloc.all_run for alloc in siblings):
            continue
        mask = suited(job, group, fleet).mask
        others = [node for node in state.nodes() if node.id != node_id and node.id in fleet.row_of]
        candidates = [node for node in others if mask[fleet.row_of[node.id]]]
        yield LastInstances(job, group, candidates[:_CANDIDATES_MAX])
