"""Decides what follows when a deployment fails: whether its job is reverted, and to which version. Pure.

Theory: without a probation, `auto_revert` alone decides. A release with one is reverted only if it is to blame. Nor is
it reverted if a new image has started on protected data, which the old image may no longer be able to read.
That does not hold for the data of a routed service that the job builds itself: its author controls both versions, as
long as they have the same base image.
"""

from collections.abc import Iterable, Iterator

from daemon.health.migrations import running_migrations
from daemon.jobspec.updates import changes_pin
from daemon.model.enums import DeploymentStatus
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.deployment import Deployment, DeploymentChange, KeptData
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.kept_data import why_not_reverted
from daemon.model.storage.local_data import anonymous_paths, written_host_paths, written_volumes
from daemon.model.storage.volume import anonymous_name
from daemon.server.controllers.deployments.probation import Release
from daemon.server.controllers.deployments.rules import Fail
from daemon.state.commands import Command, DeploymentStatusUpdate, ReleaseFail
from daemon.state.state import State


def failure_command(
    state: State, deployment: Deployment, fail: Fail, evaluation: Evaluation | None, now_ns: int
) -> Command:
    """The log entry that fails a deployment."""
    job = state.job_version(deployment.namespace, deployment.job_id, deployment.job_version)
    if job is None or not deployment.has_probation:
        change = DeploymentChange(
            deployment_id=deployment.id, status=DeploymentStatus.FAILED, status_description=fail.description
        )
        return DeploymentStatusUpdate(
            time_ns=now_ns, change=change, revert=fail.revert, evaluation=evaluation
        )

    release = Release(state, deployment, job, now_ns)
    description = fail.description
    kept_data: list[KeptData] = []
    reverts_to = -1
    if fail.revert:
        if release.fallback is None:
            description += "; there is no earlier version to return to"
        elif fail.group and not release.is_to_blame(fail.group):
            description += "; the job was not reverted, because this version is not the cause"
        elif any(running.group.name == fail.group for running in running_migrations(state, job, now_ns)):
            description += "; the job was not reverted, because the migration may still complete"
        elif kept_data := _data_at_risk(state, release, release.fallback):
            description += why_not_reverted(kept_data)
        else:
            reverts_to = release.fallback.version
    return ReleaseFail(
        time_ns=now_ns,
        deployment_id=deployment.id,
        placed_allocs=deployment.placed_allocs,
        description=description,
        reverts_to=reverts_to,
        kept_data=tuple(kept_data),
        evaluation=evaluation,
    )


def data_under_other_image(job: Job, earlier: Job) -> list[KeptData]:
    """The data on which a return to the earlier version would start another image, unless the job accepts that."""
    exposed = (
        data
        for group, task, old in _changed_tasks(job, earlier)
        for data in _exposed(job, group, task, old, [task])
    )
    return _without_accepted(job, exposed)


def _data_at_risk(state: State, release: Release, fallback: Job) -> list[KeptData]:
    """The protected data on which another image than that of `fallback` has been started."""
    job = release.job
    at_risk: list[KeptData] = []
    for group, task, old in _changed_tasks(job, fallback):
        numbers = {alloc.job_version for alloc in release.outlines if alloc.task_group == group.name}
        placed = (
            state.job_version(*job.key, number) for number in sorted(numbers) if number > fallback.version
        )
        forms = (_task_in(version, group, task) for version in placed)
        started = [form for form in forms if _has_other_image(old, form)]
        if started and group.update is not None and group.update.protect_data:
            at_risk += _exposed(job, group, task, old, started)
    return _without_accepted(job, at_risk)


def _exposed(job: Job, group: TaskGroup, task: Task, old: Task, later: list[Task]) -> list[KeptData]:
    """The task's data that its `later` forms may have made unreadable for its `old` one."""
    is_own_change = _reverts(group) and all(_has_same_base(old, form) for form in later)
    own = _of_built_sites(job) if is_own_change else set()
    return [data for data in _data_of(job, group, task) if (data.volume, data.path) not in own]


def _of_built_sites(job: Job) -> set[tuple[str, str]]:
    """The data that the job's own images write in its routed groups. A worker or a migration may share it."""
    return {
        (data.volume, data.path)
        for group in job.task_groups
        if group.routed and _reverts(group)
        for task in group.tasks
        if task.image_pin is not None and task.image_pin.is_built
        for data in _data_of(job, group, task)
    }


def _reverts(group: TaskGroup) -> bool:
    return group.update is not None and group.update.auto_revert


def _has_same_base(old: Task, new: Task) -> bool:
    return (
        old.image_pin is not None and new.image_pin is not None and old.image_pin.has_same_base(new.image_pin)
    )


def _changed_tasks(job: Job, earlier: Job) -> Iterator[tuple[TaskGroup, Task, Task]]:
    """The tasks that had another image in the earlier version, each with its group and its earlier form."""
    for group in job.task_groups:
        for task in group.tasks:
            old = earlier.task(group.name, task.name)
            if old is not None and _has_other_image(old, task):
                yield group, task, old


def _without_accepted(job: Job, places: Iterable[KeptData]) -> list[KeptData]:
    """A group that accepts a revert on its data speaks for all that share the data."""
    accepted = {
        (data.volume, data.path)
        for group in job.task_groups
        if group.update is not None and group.update.auto_revert and not group.update.protect_data
        for task in group.tasks
        for data in _data_of(job, group, task)
    }
    return [data for data in dict.fromkeys(places) if (data.volume, data.path) not in accepted]


def _task_in(version: Job | None, group: TaskGroup, task: Task) -> Task:
    """The task as it was in another version; as it is now, if that is not known."""
    other_group = version.group(group.name) if version is not None else None
    other = other_group.task(task.name) if other_group is not None else None
    return other or task


def _has_other_image(old: Task, new: Task) -> bool:
    if old.image_pin is not None and new.image_pin is not None:
        return changes_pin(old, new)
    return old.config.get("image") != new.config.get("image") or changes_pin(old, new)


def _data_of(job: Job, group: TaskGroup, task: Task) -> Iterator[KeptData]:
    for volume in written_volumes(group, task):
        yield KeptData(group=group.name, volume=volume)
    if anonymous_paths(group, task):
        yield KeptData(group=group.name, volume=anonymous_name(job.id, group.name))
    for path in written_host_paths(task):
        yield KeptData(group=group.name, path=path)
