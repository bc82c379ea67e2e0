"""Neighbours: allocations on a node that a job may preempt to make room for itself. Pure."""

from collections.abc import Iterable

import msgspec

from daemon.fleet.holders import ports_of
from daemon.fleet.units import units_of
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.resources import usage_of
from daemon.model.scheduling.plan import EvalInput, Neighbour
from daemon.state.state import State

#: minimum difference in priority between a job and the jobs that it may preempt.
PRIORITY_GAP = 10


def neighbours(
    state: State, job: Job, node_ids: Iterable[str], *, only_inputs: bool = False
) -> dict[str, tuple[Neighbour, ...]]:
    """For each node, the running allocations of jobs with a sufficiently lower priority."""
    jobs: dict[tuple[str, str], Job | None] = {}

    def job_of(alloc: Allocation) -> Job | None:
        key = (alloc.namespace, alloc.job_id)
        if key not in jobs:
            jobs[key] = state.job(*key)
        return jobs[key]

    def less_important(node_id: str) -> Iterable[Neighbour]:
        for alloc in state.allocs_by_node(node_id):
            other = None if alloc.terminal else job_of(alloc)
            if other is None or other.key == job.key or job.priority - other.priority < PRIORITY_GAP:
                continue
            group = other.group(alloc.task_group)
            if group is not None and group.csi_plugin_ids:
                continue  # without its plugin, no volume of the node could be unmounted
            if only_inputs and (group is None or not group.inputs):
                continue
            migrate = group.migrate if group is not None else None
            yield Neighbour(
                alloc_id=alloc.id,
                namespace=alloc.namespace,
                job_id=alloc.job_id,
                task_group=alloc.task_group,
                priority=other.priority,
                max_parallel=migrate.max_parallel if migrate is not None else 0,
                usage=usage_of(alloc.allocated_resources),
                ports=ports_of(alloc),
                units=units_of(alloc),
            )

    return {node_id: tuple(less_important(node_id)) for node_id in node_ids}


def seeing(state: State, item: EvalInput, node_ids: Iterable[str]) -> EvalInput:
    """The input, with the neighbours on these nodes added."""
    if item.job is None:
        return item
    more = neighbours(state, item.job, node_ids, only_inputs=item.displaces_inputs)
    return msgspec.structs.replace(item, neighbours={**item.neighbours, **more})
