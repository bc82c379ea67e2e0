"""Which evaluations follow from changes of nodes and allocations. Pure except for the ids."""

from collections.abc import Collection, Iterable, Iterator

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, EvalStatus, JobType, Trigger
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scheduling.evaluation import Evaluation
from daemon.server.context import ServerContext
from daemon.state.apply.revival import lost_with


def for_node(context: ServerContext, node: Node, *, held: bool = False) -> tuple[Evaluation, ...]:
    """One evaluation per job with work on the node, and one per system job that may want the node.

    Stopped allocations count until the node reports their end: if the node is lost, only an evaluation can end them.
    They are all that counts while the rest of the node's work is held.
    """
    state = context.state
    made: dict[tuple[str, str], Evaluation] = {}
    for alloc in state.allocs_by_node(node.id):
        if alloc.client_terminal:
            continue
        if held and not alloc.server_terminal:
            continue
        job = state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.key not in made:
            made[job.key] = context.evaluation(job, Trigger.NODE_UPDATE, node_id=node.id)
    if not held:
        for evaluation in (*for_system_jobs(context, node), *_for_waiting_jobs(context, node)):
            made.setdefault((evaluation.namespace, evaluation.job_id), evaluation)
    return tuple(made.values())


def _for_waiting_jobs(context: ServerContext, node: Node) -> Iterator[Evaluation]:
    """For the jobs that wait for their data on a drained node. Their stored reasons name the node's former state."""
    if not node.is_drained:
        return
    for row in context.state.table("bindings").values():
        if not any(binding.node_id == node.id for binding in row.bindings):
            continue
        job = context.state.job(row.namespace, row.job_id)
        evaluations = context.state.evals_by_job(row.namespace, row.job_id)
        if job is not None and any(each.status == EvalStatus.BLOCKED for each in evaluations):
            yield context.evaluation(job, Trigger.NODE_UPDATE, node_id=node.id)


def for_return(context: ServerContext, node: Node, *, is_ready: bool) -> tuple[Evaluation, ...]:
    """For a node that was absent or restarting: as `for_node`, and one per job whose allocation may be revived."""
    state = context.state
    made = {(each.namespace, each.job_id): each for each in (for_node(context, node) if is_ready else ())}
    for alloc in lost_with(node, state.allocs_by_node(node.id)):
        job = state.job(alloc.namespace, alloc.job_id)
        if job is not None and job.key not in made:
            made[job.key] = context.evaluation(job, Trigger.NODE_UPDATE, node_id=node.id)
    return tuple(made.values())


def for_disconnect_blocks(context: ServerContext, node: Node) -> tuple[Evaluation, ...]:
    """One evaluation per job that runs a group with a `disconnect` block on the node."""
    made: dict[tuple[str, str], Evaluation] = {}
    for alloc in context.state.allocs_by_node(node.id):
        job = context.state.job(alloc.namespace, alloc.job_id) if not alloc.terminal else None
        group = job.group(alloc.task_group) if job is not None and job.key not in made else None
        if job is not None and group is not None and group.disconnect is not None:
            made[job.key] = context.evaluation(job, Trigger.NODE_UPDATE, node_id=node.id)
    return tuple(made.values())


def for_nodes(
    context: ServerContext, nodes: Iterable[Node], held: Collection[str] = ()
) -> tuple[Evaluation, ...]:
    """Like `for_node`, for several nodes: one evaluation per job, but for system jobs one per node."""
    found = (each for node in nodes for each in for_node(context, node, held=node.id in held))
    return tuple({(each.namespace, each.job_id, each.only_node): each for each in found}.values())


def for_system_jobs(context: ServerContext, node: Node) -> tuple[Evaluation, ...]:
    """One evaluation per running system job whose pool the node is in; the scheduler checks the rest."""
    return tuple(
        context.evaluation(job, Trigger.NODE_UPDATE, node_id=node.id)
        for job in context.state.system_jobs()
        if not job.stop and job.node_pool in ("all", node.node_pool)
    )


def for_updates(
    context: ServerContext, updates: list[tuple[Allocation, ClientStatus, bool | None]]
) -> tuple[Evaluation, ...]:
    """Evaluations after reports of a node: (allocation as stored, new status, new health).

    A failure needs a replacement; a service that ended is filled up; new health lets a rolling update continue.
    """
    made: dict[tuple[str, str], Evaluation] = {}
    start = ClientStatus.PENDING, ClientStatus.RUNNING, None
    for alloc, status, healthy in updates:
        if (alloc.client_status, status, healthy) == start:
            continue
        job = context.state.job(alloc.namespace, alloc.job_id)
        if job is None or job.stop or job.key in made:
            continue
        trigger = _trigger(alloc, status, healthy, job.type in (JobType.BATCH, JobType.SYSBATCH))
        if trigger is None and status != alloc.client_status and _next_waits(job, alloc, status):
            trigger = Trigger.QUEUED_ALLOCS
        if trigger is not None:
            made[job.key] = context.evaluation(job, trigger)
    return tuple(made.values())


def _trigger(alloc: Allocation, status: ClientStatus, healthy: bool | None, batch: bool) -> Trigger | None:
    before = alloc.deployment_status.healthy if alloc.deployment_status else None
    if status != alloc.client_status:
        if status == ClientStatus.FAILED and not alloc.server_terminal:
            return Trigger.ALLOC_FAILURE
        if status == ClientStatus.COMPLETE and not alloc.server_terminal and not batch:
            return Trigger.ALLOC_STOP
        if alloc.client_status == ClientStatus.UNKNOWN:
            return Trigger.RECONNECT
    # the deployment controller judges the allocations that belong to a deployment
    if (
        healthy is not None
        and healthy != before
        and not batch
        and (alloc.overlaps or not alloc.deployment_id)
    ):
        return Trigger.DEPLOYMENT_WATCHER
    return None


def _next_waits(job: Job, alloc: Allocation, status: ClientStatus) -> bool:
    """True when an allocation of a group with max_running has ended: the next one of the group may run."""
    group = job.group(alloc.task_group)
    return group is not None and 0 < group.max_running < group.count and status == ClientStatus.COMPLETE
