"""The steps of admission for groups with a `postgres` block."""

from collections.abc import Iterator
from pathlib import PurePosixPath

from msgspec.structs import replace

from daemon.health.excuses import unprotected_databases
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import KILL_TIMEOUT_MAX_S, Job, Task, TaskGroup
from daemon.model.storage.volume import DynamicVolume
from daemon.server.controllers.databases.rules import new_standbys, original_volume, standby_volume
from daemon.server.submission import Submission
from daemon.state.state import State

#: fewer cannot lose one, and still record a failover.
_SERVERS_MIN = 3
_STOP_NS = KILL_TIMEOUT_MAX_S * NS_PER_S
#: the official images have a VOLUME there.
_HOME = "/var/lib/postgresql"


def complete_groups(submission: Submission) -> Job:
    """Set their counts, and give their servers the time for a clean stop, after which no new clone is needed."""

    def patient(task: Task) -> Task:
        return task if task.lifecycle else replace(task, kill_timeout_ns=max(task.kill_timeout_ns, _STOP_NS))

    def completed(group: TaskGroup) -> TaskGroup:
        if group.postgres is None:
            return group
        count = group.postgres.instances if group.count else 0
        return replace(group, count=count, tasks=tuple(map(patient, group.tasks)))

    return replace(submission.job, task_groups=tuple(map(completed, submission.job.task_groups)))


def excuse_missing_standbys(submission: Submission) -> Job:
    """So that the release of a client does not wait for them."""
    excused = unprotected_databases(submission.state, submission.job)
    return replace(submission.job, excused_groups=tuple(sorted(excused)))


def _ended_databases(submission: Submission) -> Iterator[TaskGroup]:
    """The groups that lose their `postgres` block."""
    assert submission.current is not None
    for before in submission.current.task_groups:
        group = submission.job.group(before.name)
        if before.postgres is not None and group is not None and group.postgres is None:
            yield group


def require_single_servers(submission: Submission) -> None:
    """Raises: InvalidInput."""
    for group in _ended_databases(submission):
        if group.count > 1:
            raise InvalidInput(
                f'without `postgres`, the {group.count} instances of "{group.name}" would write to the same data and '
                "destroy it; set its count to 1"
            )


def warn_of_ended_databases(submission: Submission) -> Iterator[str]:
    for group in _ended_databases(submission):
        yield (
            f'without `postgres`, "{group.name}" has no standby and its log is not archived; '
            "it keeps the primary's data"
        )


def require_own_count(submission: Submission) -> None:
    """Raises: InvalidInput."""
    for group in submission.job.task_groups:
        if group.postgres is not None and group.count not in (0, group.postgres.instances):
            raise InvalidInput(
                f"{submission.job.id}/{group.name} is a database; change its `standby` instead"
            )


def check_images(submission: Submission) -> Iterator[str]:
    """By their pins. An instance checks the rest before it touches its data."""
    job = submission.job
    for group in job.task_groups:
        pin = next((task.image_pin for task in group.tasks if task.lifecycle is None), None)
        if group.postgres is None or pin is None:
            continue
        row = submission.state.databases.get(job, group)
        major = row.store.major if row is not None else ""
        if not any(PurePosixPath(path).is_relative_to(_HOME) for path in pin.volumes):
            yield f'"{group.name}" can have a standby only with an official image of PostgreSQL, or one derived from it'
        elif pin.postgres_major and major and pin.postgres_major != major:
            yield (
                f'"{group.name}" has data of PostgreSQL {major}, which {pin.image} cannot open; '
                "`encamp help postgres` shows the way to a new major version"
            )


def check_machines(submission: Submission) -> Iterator[str]:
    """Only for what is new, so that a release is possible while a machine is away."""
    job, state = submission.job, submission.state
    for group, count in new_standbys(state, job):
        if (servers := len(state.servers())) < _SERVERS_MIN:
            yield (
                f'the standby of "{group.name}" needs {_SERVERS_MIN} servers, and the cluster has {servers}; '
                "`encamp cluster token -role server` adds one"
            )
        elif any(volume.name == group.database_volume for volume in state.volumes.of_job(job)):
            yield from _check_volumes(state, job, group, count)


def _check_volumes(state: State, job: Job, group: TaskGroup, more: int) -> Iterator[str]:
    planned: list[DynamicVolume] = []
    try:
        original = original_volume(state, job, group)
        for _ in range(more):
            planned.append(standby_volume(state, job, group, original, planned))
    except Conflict as error:
        yield f'"{group.name}" cannot get its standby: {error.message}'
        return
    if original.step:
        yield f'the volume "{original.name}" {state.volumes.in_use(original)}'
