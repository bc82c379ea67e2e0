"""Apply: removes the service instances on silent nodes that must get no traffic any more. Pure.

Theory: a silent node's tasks usually still run, so its instances stay in the table as a last resort for the mesh and
for routes. The node cannot withdraw them. So the entry that stops or replaces an allocation, or gives its volume to
another node, does that.
"""

from collections import defaultdict

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job
from daemon.model.scheduling.stops import StopReason
from daemon.state import since
from daemon.state.apply import volumes
from daemon.state.apply.draft import Draft
from daemon.state.job_index import JobKey


def withdraw_dismissed(draft: Draft) -> None:
    """Call it after the rule of an entry."""
    tables = draft.tables
    silent = tables.services.silent
    for key in sorted(_affected_jobs(draft)):
        job = tables.jobs.get(key)
        newest: defaultdict[tuple[str, str], int] = defaultdict(int)
        for other in tables.allocs.by_job(key, brief=True):
            if _fills_its_slot(draft, other):
                slot = _slot(job, other)
                newest[slot] = max(newest[slot], other.create_index)
        for alloc_id in sorted(silent[key]):
            alloc = tables.allocs.bare(alloc_id)
            if job is None or alloc is None or _is_dismissed(draft, job, alloc, newest[_slot(job, alloc)]):
                draft.put_services(alloc_id, ())


def _affected_jobs(draft: Draft) -> set[JobKey]:
    """The jobs with silent instances that the entry may have dismissed."""
    services = draft.tables.services
    if "volumes" in draft.written:
        return set(services.silent)
    on_changed_nodes = {
        (row[0].namespace, row[0].job_id) for node_id in draft.node_ids for row in services.of_node(node_id)
    }
    return services.silent.keys() & (on_changed_nodes | draft.job_keys)


def withdraw_lost(draft: Draft, node_id: str) -> None:
    """A node has returned, and will stop the lost allocations that were not revived."""
    for row in sorted(draft.tables.services.of_node(node_id), key=lambda row: row[0].alloc_id):
        alloc = draft.tables.allocs.bare(row[0].alloc_id)
        if alloc is not None and alloc.client_terminal:
            draft.put_services(alloc.id, ())


def _fills_its_slot(draft: Draft, alloc: Allocation) -> bool:
    """A canary has the name of an instance, but does not replace it before its promotion."""
    # older entries must be applied as they were written
    has_ended = alloc.terminal and draft.tables.feature_level >= since.STOP_RECORDS
    return not (alloc.is_canary or has_ended)


def _slot(job: Job | None, alloc: Allocation) -> tuple[str, str]:
    """What a replacement has in common with it."""
    is_nodewise = job is not None and job.type in (JobType.SYSTEM, JobType.SYSBATCH)
    return alloc.name, alloc.node_id if is_nodewise else ""


def _is_dismissed(draft: Draft, job: Job, alloc: Allocation, newest_index: int) -> bool:
    node = draft.tables.nodes.get(alloc.node_id)
    if node is None or (alloc.server_terminal and alloc.stop_reason is not StopReason.NODE_LOST):
        return True
    # the scheduler has not dealt with it yet, and its node would not register it again
    if alloc.client_status not in (ClientStatus.LOST, ClientStatus.UNKNOWN):
        return False
    if alloc.next_allocation or newest_index > alloc.create_index or alloc.desired_transition.by_user:
        return True
    group = job.group(alloc.task_group)
    if job.stop or group is None or alloc.index >= group.count or group.self_stop_limit_ns is not None:
        return True
    return bool(volumes.refused(draft, job, group, alloc.node_id, alloc.index))
