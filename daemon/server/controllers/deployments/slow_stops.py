"""A release that waits for an old instance to use its grace period has not stalled. Pure."""

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.state.state import State


def with_deadlines_after_stops(state: State, row: Deployment, job: Job, now_ns: int) -> Deployment:
    """A group's progress deadline begins when the predecessors of its new instances have ended."""
    allocs = list(state.allocs_by_job(*job.key, brief=True))
    unproven = {
        alloc.name: alloc
        for alloc in allocs
        if alloc.deployment_id == row.id and not (alloc.terminal or alloc.is_healthy)
    }
    groups = dict(row.task_groups)
    for old in allocs:
        new = unproven.get(old.name)
        progress = groups.get(old.task_group)
        if new is None or progress is None or not progress.require_progress_by_ns:
            continue
        if old.server_terminal and old.deployment_id != row.id:
            by_ns = _awaited_until_ns(state, old, new, job, now_ns) + progress.progress_deadline_ns
            by_ns = max(by_ns, progress.require_progress_by_ns)
            groups[old.task_group] = replace(progress, require_progress_by_ns=by_ns)
    return replace(row, task_groups=groups)


def _awaited_until_ns(state: State, old: Allocation, new: Allocation, job: Job, now_ns: int) -> int:
    """0: the new one has started beside the old one."""
    if old.client_terminal:
        return state.whole_alloc(old).modify_time_ns
    if new.client_status is not ClientStatus.PENDING:
        return 0
    # its stop may follow those of the groups that depend on it
    version = state.job_version(*job.key, old.job_version) or job
    limit_ns = sum(group.stop_limit_ns for group in version.task_groups)
    return min(now_ns, new.create_time_ns + limit_ns)
