"""Keeps a group with `inputs` off the nodes on which it cannot start. Pure.

Theory: an input that has failed on such a node has not run, so it is placed again whatever the reschedule policy says.
If the group has started nowhere, the fault is probably the job's, and it gives up after a few nodes.
"""

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import TaskGroup
from daemon.model.policies import Constraint
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.scheduling.plan import EvalInput, GroupProgress, Hold

_NODES_TRIED = 3
CANNOT_START = Hold(reason="its task could not start on any node that was tried", is_final=True)
_NO_PROGRESS = GroupProgress()


def avoiding_unfit_nodes(item: EvalInput) -> EvalInput:
    job = item.job
    if job is None or not any(progress.unfit_nodes for progress in item.progress.values()):
        return item
    hopeless = [
        name
        for name, progress in item.progress.items()
        if not progress.has_started and len(progress.unfit_nodes) >= _NODES_TRIED
    ]
    groups = (_avoiding(group, item.progress.get(group.name, _NO_PROGRESS)) for group in job.task_groups)
    allocs = (_forced(alloc, item.progress.get(alloc.task_group, _NO_PROGRESS)) for alloc in item.allocs)
    return replace(
        item,
        job=replace(job, task_groups=tuple(groups)),
        allocs=tuple(allocs),
        holds=item.holds | dict.fromkeys(hopeless, CANNOT_START),
    )


def _avoiding(group: TaskGroup, progress: GroupProgress) -> TaskGroup:
    avoided = (
        Constraint(l_target="${node.unique.id}", operand="!=", r_target=node_id)
        for node_id in progress.unfit_nodes
    )
    return replace(group, constraints=(*group.constraints, *avoided))


def _forced(alloc: Allocation, progress: GroupProgress) -> Allocation:
    if alloc.client_status is not ClientStatus.FAILED or alloc.node_id not in progress.unfit_nodes:
        return alloc
    return replace(alloc, desired_transition=replace(alloc.desired_transition, force_reschedule=True))


def has_tried_all(progress: GroupProgress | None, metric: AllocMetric) -> bool:
    """Whether a group that has started nowhere has no other node to wait for. `metric`: of its failed placement."""
    if progress is None or progress.has_started or not progress.unfit_nodes:
        return False
    return not (metric.nodes_exhausted or metric.quota_exhausted)
