"""Which host volumes of a job must be on one node, because groups mount them together. Pure."""

from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.job import Job, TaskGroup
from daemon.model.policies import Constraint
from daemon.model.storage.volume import requests_of

#: the node of a Compose project's volume must meet it.
HAS_DOCKER = Constraint(l_target="${attr.driver.docker}", operand="is_set")


class Circle(NamedTuple):
    """Volumes, and all groups that mount any of them."""

    volumes: frozenset[str]
    groups: tuple[TaskGroup, ...]


def circle_of(job: Job, volume: str) -> Circle:
    names_by_group = {
        group.name: {request.source or request.name for request in requests_of(job.id, group)}
        for group in job.task_groups
    }
    names = {volume}
    while more := [mounted for mounted in names_by_group.values() if mounted & names and mounted - names]:
        names = names.union(*more)
    return Circle(
        frozenset(names), tuple(group for group in job.task_groups if names_by_group[group.name] & names)
    )


def volume_constraints(job: Job, volume: str) -> tuple[Constraint, ...]:
    """What the node of a project's new volume must meet, so that its users can run there."""
    if job.uses_private_network:
        groups = circle_of(job, volume).groups
    else:
        groups = tuple(group for group in job.task_groups if job.colocate or group.volumes)
    of_groups = (constraint for group in groups if group.is_wanted for constraint in group.constraints)
    return tuple(dict.fromkeys((*job.constraints, *of_groups)))


def common_volumes(group: TaskGroup) -> list[str]:
    """The names of the host volumes that all its allocations mount."""
    requests = group.volumes.values()
    return sorted(
        {
            request.source or request.name
            for request in requests
            if request.type != "csi" and not request.per_alloc
        }
    )


def without_volumes(job: Job, sources: set[str]) -> Job:
    """The job without the volumes that do not exist yet, since no node could take it with them."""

    def reduced(group: TaskGroup) -> TaskGroup:
        kept = {label: each for label, each in group.volumes.items() if each.source not in sources}
        tasks = tuple(
            replace(task, volume_mounts=tuple(each for each in task.volume_mounts if each.volume in kept))
            for task in group.tasks
        )
        return replace(group, volumes=kept, tasks=tasks)

    return replace(job, task_groups=tuple(map(reduced, job.task_groups)))
