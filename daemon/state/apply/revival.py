"""Apply: allocations that were lost with their node continue when it returns, if nothing has taken their place. Pure.

Theory: a silent node is not a dead one, and its tasks usually still run. Where no replacement could be placed, ending
them would only start the same work again. So the entry in which the node returns takes back the stop. That is safe
because the node has not heard of it (`Node.GetClientAllocs` does not answer until then), and because a plan that was
made for the loss is refused afterwards (`is_stale`).
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, DesiredStatus, JobStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.node import Node
from daemon.model.resources import usage_of
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.csi import AttachmentState, ClaimState, CSIAttachment
from daemon.model.storage.volume import bindings_in_force
from daemon.state import since
from daemon.state.allocs.table import JobKey
from daemon.state.apply import volumes
from daemon.state.apply.draft import Draft
from daemon.state.commands import PlanApply
from daemon.state.csi import CSITables
from daemon.state.volumes import Volumes


def lost_with(node: Node, allocs: Iterable[Allocation]) -> list[Allocation]:
    """The node's allocations that were stopped only by its current absence, and have no replacement."""
    if not node.absent_since_ns:
        return []
    return [
        alloc
        for alloc in allocs
        if alloc.is_lost_without_replacement
        and alloc.stop_reason is StopReason.NODE_LOST
        and alloc.away_since_ns >= node.absent_since_ns
    ]


def revive(draft: Draft, node: Node) -> None:
    """Take back the stops of a node that returns. `node`: its newest record, which still says that it is absent."""
    drain = node.last_drain
    is_draining = node.drain_strategy is not None
    if not is_draining and drain is not None and drain.updated_at_ns >= node.absent_since_ns:
        return
    table = draft.tables.allocs
    #: the allocations of each job are read once, because a job may have very many.
    known: dict[JobKey, dict[str, Allocation]] = {}
    candidates = lost_with(node, table.by_node(node.id))
    if draft.quotas is not None and draft.tables.feature_level >= since.PAUSES:
        # jobs with data come first, because the free part of their quota was kept for them
        candidates.sort(key=lambda alloc: (alloc.namespace, alloc.job_id) not in draft.tables.bindings)
    for lost in candidates:
        key = lost.namespace, lost.job_id
        job = draft.tables.jobs.get(key)
        # after a backup was made, the node may have heard of the stop
        if job is None or lost.alloc_modify_index <= draft.tables.restored_index:
            continue
        is_leaving = is_draining or lost.desired_transition.migrate
        if is_leaving and not _waits_for_its_data(draft, node, job, lost):
            continue
        if key not in known:
            known[key] = {each.id: each for each in table.by_job(key, brief=True)}
        if _is_wanted(job, lost, known[key].values()) and _may_continue(draft, node, job, lost):
            known[key][lost.id] = _continue(draft, lost)


def is_stale(draft: Draft, plan: PlanApply) -> bool:
    """True when a plan gives up or replaces an allocation whose node has returned since the plan was made."""
    allocs, nodes = draft.tables.allocs, draft.tables.nodes
    if any((alloc := allocs.bare(id_)) is not None and not alloc.terminal for id_ in plan.presumed_lost):
        return True
    for stop in plan.stops:
        alloc = allocs.bare(stop.alloc_id) if stop.client_status == ClientStatus.LOST else None
        # the time to wait for an unknown allocation may end while its node is present
        if alloc is not None and not alloc.terminal and alloc.client_status != ClientStatus.UNKNOWN:
            node = nodes.get(alloc.node_id)
            if node is not None and not node.is_absent:
                return True
    return False


def _waits_for_its_data(draft: Draft, node: Node, job: Job, alloc: Allocation) -> bool:
    """An allocation that is bound to a draining node may stay until the deadline, because nothing can replace it."""
    drain, group = node.drain_strategy, job.group(alloc.task_group)
    if draft.tables.feature_level < since.PAUSES or group is None or alloc.desired_transition.by_user:
        return False
    if drain is None or drain.overdue(draft.time_ns):
        return False
    bindings = bindings_in_force(job, group, Volumes(draft.tables).bindings(*job.key))
    return any((each.index, each.node_id) == (alloc.index, node.id) for each in bindings)


def _may_continue(draft: Draft, node: Node, job: Job, alloc: Allocation) -> bool:
    own = draft.tables.version(job.key, alloc.job_version)
    group = own.group(alloc.task_group) if own is not None else None
    # with stop_on_client_after, the node has stopped the tasks itself
    if own is None or group is None or group.self_stop_limit_ns is not None:
        return False
    return _has_room(draft, node, alloc) and _has_volumes(draft, own, group, alloc)


def _is_wanted(job: Job, alloc: Allocation, of_job: Iterable[Allocation]) -> bool:
    """True when the job's newest version has a vacant place for it."""
    group = job.group(alloc.task_group)
    has_ended = job.stop or (bool(job.parent_id) and job.status == JobStatus.DEAD)
    if has_ended or group is None or not group.count:
        return False
    is_nodewise = job.type in (JobType.SYSTEM, JobType.SYSBATCH)
    others = [
        each
        for each in of_job
        if each.task_group == group.name
        and each.id != alloc.id
        and (not is_nodewise or each.node_id == alloc.node_id)
    ]
    # a replacement that was placed in a later evaluation has only the name in common with it
    if any(
        each.name == alloc.name and (each.create_index > alloc.create_index or not each.terminal)
        for each in others
    ):
        return False
    running = sum(not each.terminal for each in others)
    return is_nodewise or (alloc.index < group.count and running < (group.max_running or group.count))


def _has_room(draft: Draft, node: Node, alloc: Allocation) -> bool:
    """True when it fits its node and its quota.

    Disk does not count: the capacity that a restarted agent reports may lack what the allocation has written.
    """
    others = [each for each in draft.tables.allocs.by_node(node.id) if not each.client_terminal]
    usages = [usage_of(each.allocated_resources) for each in (alloc, *others)]
    total, kept = node.node_resources, node.reserved
    if (
        sum(each.cpu for each in usages) > total.cpu_shares - kept.cpu_shares
        or sum(each.memory_mb for each in usages) > total.memory_mb - kept.memory_mb
        or 0 < node.node_max_allocs < len(usages)
        or not _exclusive(alloc).isdisjoint(item for each in others for item in _exclusive(each))
    ):
        return False
    quotas = draft.quotas
    if quotas is None or (budget := quotas.budget(alloc.namespace)) is None:
        return True
    return budget.fitting(quotas.charge(alloc.allocated_resources)) > 0


def _exclusive(alloc: Allocation) -> set[tuple[object, ...]]:
    """The ports, cores and devices that no other allocation may hold."""
    resources = alloc.allocated_resources
    held: set[tuple[object, ...]] = {
        ("port", port.value) for port in resources.shared.ports if port.value and not port.ignore_collision
    }
    for task in resources.tasks.values():
        held.update(("core", core) for core in task.reserved_cores)
        held.update((each.vendor, each.name, id_) for each in task.devices for id_ in each.device_ids)
    return held


def _has_volumes(draft: Draft, job: Job, group: TaskGroup, alloc: Allocation) -> bool:
    if volumes.refused(draft, job, group, alloc.node_id, alloc.index):
        return False
    return all(_reclaimed(draft, alloc, id_) for id_ in alloc.allocated_resources.shared.csi_volumes)


def _reclaimed(draft: Draft, alloc: Allocation, volume_id: str) -> CSIAttachment | None:
    """The attachment with the allocation's claim granted again; None: the volume was taken from it, or is promised."""
    row = draft.tables.csi_attachments.get((alloc.namespace, volume_id, alloc.node_id))
    if (
        row is None
        or row.is_forced
        or row.state not in (AttachmentState.ATTACHED, AttachmentState.UNMOUNTING)
    ):
        return None
    own = next((each for each in row.claims if each.alloc_id == alloc.id), None)
    if own is None or own.state not in (ClaimState.GRANTED, ClaimState.LOST):
        return None
    if any(CSITables(draft.tables).holders(row.key, against=own)):
        return None
    granted = replace(own, state=ClaimState.GRANTED, lost_at_ns=0)
    claims = tuple(granted if each is own else each for each in row.claims)
    return replace(row, state=AttachmentState.ATTACHED, waits_for="", claims=claims)


def _continue(draft: Draft, lost: Allocation) -> Allocation:
    """The node's next report corrects the status, and registers the services again."""
    tables = draft.tables
    for volume_id in lost.allocated_resources.shared.csi_volumes:
        row = _reclaimed(draft, lost, volume_id)
        volume = CSITables(tables).get((lost.namespace, volume_id))
        assert row is not None and volume is not None
        draft.put(tables.csi_attachments, row)
        draft.upsert(tables.csi_volumes, volume)
    return draft.change_alloc(
        lost,
        desired_status=DesiredStatus.RUN,
        desired_description="",
        stop=None,
        client_status=ClientStatus.RUNNING if lost.began else ClientStatus.PENDING,
        client_description="its node has returned",
        followup_eval_id="",
        away_since_ns=0,
        tells_node=True,
    )
