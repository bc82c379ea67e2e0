"""Going back to a version does not repeat its one-time work. Pure.

Theory: a version is stable only after its groups with `once` have completed. Running them again after a newer version
would, for example, apply an old migration to a new schema. So from a revert to a stable version until a later version
changes such a group, the scheduler sees its count as 0.
"""

from msgspec.structs import replace

from daemon.jobspec.updates import is_destructive
from daemon.model.job import Job, TaskGroup
from daemon.state.state import State


def was_done_before(state: State, job: Job, group: TaskGroup) -> bool:
    """True when the group runs once, and has not changed since the job was reverted to a version that completed it."""
    if not group.once:
        return False
    for version in (job, *state.job_versions(*job.key)):
        earlier = version.group(group.name)
        if earlier is None or earlier.count < group.count or is_destructive(version, job, group.name):
            return False
        if version.reverts_to >= 0:
            return True
    return False


def without_repeats(state: State, job: Job) -> Job:
    """The job as the scheduler shall see it."""
    done = {group.name for group in job.task_groups if group.once and was_done_before(state, job, group)}
    if not done:
        return job
    return replace(
        job,
        task_groups=tuple(replace(each, count=0) if each.name in done else each for each in job.task_groups),
    )
