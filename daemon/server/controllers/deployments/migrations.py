"""What its migrations mean for a deployment: it has no deadline while they work, and fails if one is stopped. Pure."""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.health.migrations import running_migrations
from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.migrations import has_progress_deadline, was_stopped
from daemon.state.state import State


def with_migrations_deadlines(state: State, row: Deployment, job: Job, now_ns: int) -> Deployment:
    """The deployment without the progress deadlines that do not apply to its migrations now."""
    at_work = {
        migration.group.name
        for migration in running_migrations(state, job, now_ns)
        if migration.alloc.deployment_id == row.id
    }
    groups = dict(row.task_groups)
    for group in job.task_groups:
        progress = groups.get(group.name)
        if progress is None or not progress.require_progress_by_ns or has_progress_deadline(group):
            continue
        by_ns = 0
        if group.name not in at_work:
            # one that was lost or drained after a long run needs time to start again
            restarted_ns = _last_interruption_ns(state, row, group.name)
            by_ns = max(progress.require_progress_by_ns, restarted_ns + progress.progress_deadline_ns)
        groups[group.name] = replace(progress, require_progress_by_ns=by_ns)
    return replace(row, task_groups=groups)


def _last_interruption_ns(state: State, row: Deployment, group: str) -> int:
    """When a node last took the group's work with it, or had to give it up; 0: never."""
    times_ns = [0]
    for alloc in state.allocs_by_job(row.namespace, row.job_id, brief=True):
        if (alloc.deployment_id, alloc.task_group) != (row.id, group):
            continue
        node = state.node(alloc.node_id)
        if node is not None and node.lost:
            times_ns.append(node.status_updated_at_ns)
        if alloc.away_since_ns or alloc.desired_transition.migrate:
            times_ns.append(alloc.modify_time_ns)
    return max(times_ns)


def stopped_migration(job: Job, allocs: Iterable[Allocation]) -> Allocation | None:
    """One that `alloc stop` has ended."""
    names = {group.name for group in job.task_groups if group.once}
    ended = (alloc for alloc in allocs if alloc.task_group in names and alloc.client_terminal)
    return next(filter(was_stopped, ended), None)
