"""A release that waits for a standby to copy its database has not stalled. Pure."""

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.state.state import State


def with_deadlines_after_clones(state: State, row: Deployment, job: Job, now_ns: int) -> Deployment:
    """A database's progress deadline begins when the last copy has ended."""
    groups = dict(row.task_groups)
    for group in job.task_groups:
        database = state.databases.get(job, group) if group.postgres is not None else None
        progress = groups.get(group.name)
        if database is None or progress is None or not progress.require_progress_by_ns:
            continue
        by_ns = database.cloning_until_ns(now_ns) + progress.progress_deadline_ns
        groups[group.name] = replace(
            progress, require_progress_by_ns=max(by_ns, progress.require_progress_by_ns)
        )
    return replace(row, task_groups=groups)
