"""Collects the scheduler's input for one evaluation, all read at one index. Pure."""

from collections import Counter
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, DeploymentStatus, JobType, NodeStatus, Trigger
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scheduling.budget import QuotaView
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scheduling.plan import EvalInput, NodeView
from daemon.model.scheduling.quota import charge_of
from daemon.state.job_versions import newest_stable
from daemon.state.kept_by_data import closed_homes
from daemon.state.state import State

_BATCH = (JobType.BATCH, JobType.SYSBATCH)


#: (job, now_ns) -> node id -> weight of the job's failures on that node.
FailedOn = Callable[[Job, int], dict[str, float]]


def eval_input(
    state: State,
    evaluation: Evaluation,
    now_ns: int,
    seed: int,
    attempt: int,
    failed_on: FailedOn | None = None,
    planned: Job | None = None,
    allocs: tuple[Allocation, ...] | None = None,
) -> EvalInput:
    """Everything that the scheduler may know in addition to the fleet.

    `planned`: a version that is not stored. `allocs`: those to show; None: all that matter.
    """
    namespace, job_id = evaluation.namespace, evaluation.job_id
    versions = state.job_versions(namespace, job_id)
    job = versions[0] if versions else None
    is_batch = job is not None and job.type in _BATCH
    if allocs is None:
        allocs = tuple(state.allocs_by_job(namespace, job_id, brief=not _compares_starts(job)))
    deployment = state.latest_deployment(namespace, job_id)
    newest = planned or job
    homes = closed_homes(state, newest, allocs, now_ns) if newest is not None and not is_batch else {}
    if allocs and not is_batch:
        is_unfinished = deployment is not None and deployment.status != DeploymentStatus.SUCCESSFUL
        has_disks = job is not None and any(group.ephemeral_disk.is_inherited for group in job.task_groups)
        is_service = job is not None and job.type == JobType.SERVICE
        allocs = _that_matter(allocs, with_vacancies=is_service and (is_unfinished or has_disks))
    in_use = {alloc.job_version for alloc in allocs}
    if deployment is not None and deployment.scaled_groups and (stable := newest_stable(versions[1:])):
        in_use.add(stable.version)
    old_jobs = tuple(old for old in versions[1:] if old.version in in_use)
    users = [each for each in (planned, job, *old_jobs) if each is not None]
    volumes = state.volumes.of_job(*users) if users else ()
    # what a user submits or evaluates is replaced at once, also in a mass loss of nodes
    asked = evaluation.triggered_by == Trigger.JOB_REGISTER
    nodes = _nodes(state, allocs, now_ns, asked=asked) if allocs else ()
    scopes = state.scopes
    reserved = state.volumes.room_of_others(namespace, job_id)
    quota = scopes.quota_of(namespace)
    if quota is not None:
        quota = _with_reserved(state, quota, namespace, job_id)
    return EvalInput(
        evaluation=evaluation,
        # the inputs matter only for comparing versions
        job=job if job is None or old_jobs else job.without_inputs(),
        old_jobs=old_jobs,
        allocs=allocs,
        nodes=nodes,
        losses=losses(allocs, nodes, state.alloc),
        deployment=deployment,
        failures=failed_on(job, now_ns) if job is not None and failed_on is not None else {},
        volumes=volumes,
        writers={row.id: found for row in volumes if (found := state.volumes.writers(row))},
        claims=state.volumes.claims(namespace, job_id),
        bindings=state.volumes.bindings(namespace, job_id),
        csi=state.volumes.csi.view(*users) if users else None,
        reserved=reserved,
        home=state.home_of_run(job, now_ns) if job is not None else None,
        closed_homes=homes,
        founded=state.databases.founded(job) if job is not None and volumes else (),
        quota=quota,
        forbidden_pools=scopes.forbidden_pools(namespace),
        config=scopes.config_for(job.node_pool) if job is not None else state.scheduler_config,
        has_prober=state.has_prober,
        index=state.index,
        now_ns=now_ns,
        seed=seed,
        attempt=attempt,
    )


def _with_reserved(state: State, quota: QuotaView, namespace: str, job_id: str) -> QuotaView:
    """An allocation of another job that follows its volume, or waits for it, keeps its share of the quota."""
    volumes = state.volumes
    waiting = {alloc.id: alloc for alloc in volumes.lost_with_their_data()}
    for room in volumes.room_of_others(namespace, job_id):
        waiting |= {alloc.id: alloc for alloc in volumes.awaiting(room)}
    used = Counter(quota.used)
    for alloc in waiting.values():
        if alloc.counts_in_quota or (alloc.namespace, alloc.job_id) == (namespace, job_id):
            continue
        theirs = state.scopes.quota_of(alloc.namespace)
        if theirs is not None and theirs.name == quota.name:
            used.update(charge_of(alloc.allocated_resources))
    return replace(quota, used=dict(used))


def _compares_starts(job: Job | None) -> bool:
    """Whether the job uses the only rule of the scheduler that looks at the tasks of a running allocation."""
    groups = job.task_groups if job is not None else ()
    return any(each.disconnect and each.disconnect.reconcile == "longest_running" for each in groups)


def node_view(node: Node, now_ns: int = 0, *, asked: bool = False) -> NodeView:
    """The part of a node that the reconciler needs. `asked`: the work of lost nodes is replaced in any case."""
    drain = node.drain_strategy
    return NodeView(
        id=node.id,
        status=node.status,
        # a drain outlasts its deadline only for CSI plugins; the other allocations wait no longer for room
        draining=drain is not None and not (node.csi_plugins and drain.overdue(now_ns)),
        ready=node.ready,
        held=node.held and not asked,
        silent=node.is_absent and not node.lost,
    )


def losses(
    allocs: Iterable[Allocation], nodes: Iterable[NodeView], find: Callable[[str], Allocation | None]
) -> dict[str, int]:
    """For allocations on lost nodes that never started: how many predecessors in a row were lost in the same way.

    The count includes the allocation itself.
    """
    lost = {node.id for node in nodes if node.status in (NodeStatus.DOWN, NodeStatus.DISCONNECTED)}
    if not lost:
        return {}
    found = {}
    for alloc in allocs:
        if alloc.node_id not in lost or alloc.client_status != ClientStatus.PENDING or alloc.began:
            continue
        row, before = 1, find(alloc.previous_allocation)
        while before is not None and before.client_status == ClientStatus.LOST and not before.began:
            row, before = row + 1, find(before.previous_allocation)
        found[alloc.id] = row
    return found


def _that_matter(allocs: tuple[Allocation, ...], *, with_vacancies: bool) -> tuple[Allocation, ...]:
    """Without the allocations that no rule needs any more.

    If an allocation was replaced while its node was disconnected, its whole chain of replacements stays.
    `with_vacancies`: a deployment may hold back all placements but replacements, which need their predecessors. So
    do those that inherit a disk.
    """
    links: set[str] = set()
    if any(alloc.away_since_ns and alloc.next_allocation for alloc in allocs):
        by_id = {alloc.id: alloc for alloc in allocs}
        for alloc in allocs:
            following = alloc.next_allocation if alloc.away_since_ns else ""
            while following in by_id and following not in links:
                links.add(following)
                following = by_id[following].next_allocation
    return tuple(
        alloc
        for alloc in allocs
        if alloc.id in links or _matters(alloc) or (with_vacancies and alloc.awaits_replacement)
    )


def _matters(alloc: Allocation) -> bool:
    """Whether a rule may still need it: it has not ended on both sides, or is failed or lost and not replaced yet."""
    if alloc.client_terminal and alloc.next_allocation:
        # it ended while its node was disconnected: the scheduler must still choose between it and its replacement.
        return alloc.away_since_ns > 0 and not alloc.server_terminal
    if not (alloc.server_terminal and alloc.client_terminal):
        return True
    if alloc.desired_transition.migrate_disable_placement:
        return True  # a migration that a user has stopped keeps its place
    return alloc.client_status in (ClientStatus.FAILED, ClientStatus.LOST) or alloc.awaits_volume


def _nodes(state: State, allocs: tuple[Allocation, ...], now_ns: int, *, asked: bool) -> tuple[NodeView, ...]:
    found = (state.node(node_id) for node_id in sorted({alloc.node_id for alloc in allocs}))
    return tuple(node_view(node, now_ns, asked=asked) for node in found if node is not None)
