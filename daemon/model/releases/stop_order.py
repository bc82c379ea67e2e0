"""Which groups of a job need which, and so stop before them. Pure."""

from daemon.model.base import NS_PER_S
from daemon.model.job import KILL_TIMEOUT_MAX_S, Job, TaskGroup


def needs(job: Job, group: TaskGroup) -> dict[str, str]:
    """The job's groups that one of them needs, also through others, each with its condition."""
    found: dict[str, str] = {}
    pending = [group]
    while pending:
        for each in job.dependencies(pending.pop()):
            other = job.group(each.group) if each.job in ("", job.id) else None
            if other is not None and other.name not in found:
                found[other.name] = each.condition or "healthy"
                pending.append(other)
    return {name: condition for name, condition in found.items() if name != group.name}


def is_worker(job: Job, group: TaskGroup) -> bool:
    """Whether it is a service that serves nobody: it has no route, and no other group needs it."""
    if group.routed or job.ends(group):
        return False
    return not any(group.name in needs(job, other) for other in job.task_groups)


def is_slow_worker(job: Job, group: TaskGroup) -> bool:
    """Whether it is a worker that may go on for long after its stop signal.

    So it must not hold up what could run meanwhile, and what it works with must outlast it.
    """
    is_slow = any(task.kill_timeout_ns > KILL_TIMEOUT_MAX_S * NS_PER_S for task in group.tasks)
    return is_slow and is_worker(job, group)
