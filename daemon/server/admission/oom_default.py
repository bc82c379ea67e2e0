"""Gives `fail_on_oom` to the tasks that are meant to complete: after a kill, their result may be partial."""

from msgspec.structs import replace

from daemon.jobspec.updates import is_destructive
from daemon.model.job import Job, Task, TaskGroup
from daemon.server.submission import Submission


def fail_on_oom_by_default(submission: Submission) -> Job:
    """A task that was stored without it gets it with its group's next replacement, so that no work is repeated."""
    job, current = submission.job, submission.current
    if not any(_needs_default(job, group, task) for group in job.task_groups for task in group.tasks):
        return job

    def is_older(group: TaskGroup, task: Task) -> bool:
        stored = current.task(group.name, task.name) if current is not None else None
        return stored is not None and not (stored.fail_on_oom or stored.tolerates_oom)

    def with_default(group: TaskGroup, task: Task) -> Task:
        return replace(task, fail_on_oom=True) if _needs_default(job, group, task) else task

    sparing = job.with_tasks(lambda group, task: task if is_older(group, task) else with_default(group, task))
    replaced = {group.name for group in job.task_groups if is_destructive(current, sparing, group.name)}
    return sparing.with_tasks(
        lambda group, task: with_default(group, task) if group.name in replaced else task
    )


def _needs_default(job: Job, group: TaskGroup, task: Task) -> bool:
    is_sidecar = task.lifecycle is not None and task.lifecycle.sidecar
    ends = job.ends(group) or group.schedule is not None
    return ends and not (is_sidecar or task.fails_on_oom or task.tolerates_oom)
