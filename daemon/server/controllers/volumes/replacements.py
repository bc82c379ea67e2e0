"""What the allocations that follow a volume to another node need there, besides room. Pure."""

from collections.abc import Iterator, Sequence

from daemon.api.volume_data import ArrivingTask
from daemon.dependencies.gates import Gates
from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.storage.volume import DynamicVolume
from daemon.server.controllers.volumes.moves import together
from daemon.server.variables.registry_logins import RegistryLogins
from daemon.state.state import State


def _leaving(state: State, records: Sequence[DynamicVolume]) -> Iterator[tuple[Job, TaskGroup]]:
    """The running services that an operation will replace on another node."""
    operation = records[0].operation
    assert operation is not None
    if operation.source_node_id == operation.target_node_id or not operation.pauses:
        return
    for user in state.volumes.users(records, leaving=True):
        job = state.job(user.namespace, user.job_id)
        if job is None or job.type is not JobType.SERVICE or user.terminal or not user.all_run:
            continue
        if (group := job.group(user.task_group)) is not None:
            yield job, group


def _lost(state: State, records: Sequence[DynamicVolume]) -> Iterator[tuple[Job, TaskGroup]]:
    """The services that wait for a forced restore."""
    volume = next(record for record in records if not record.copy_of)
    if volume.operation is None or not volume.operation.is_forced:
        return
    _, slots = together(state, volume)
    for slot in slots:
        if slot.job.type is JobType.SERVICE and not slot.job.stop and slot.index < slot.group.count:
            yield slot.job, slot.group


def unmet_dependency(state: State, records: Sequence[DynamicVolume], now_ns: int) -> str:
    """Why `depends_on` would hold a replacement back, or ""."""
    gates = Gates(state, records[0].namespace, now_ns)
    for job, group in _leaving(state, records):
        if (gate := gates.of(job, group)) is not None:
            return f'job "{job.id}" could not start on another node, because {gate.chain[0]}'
    return ""


def arriving_tasks(
    state: State, records: Sequence[DynamicVolume], logins: RegistryLogins
) -> tuple[ArrivingTask, ...]:
    """The tasks that the destination checks before anything is stopped."""
    arriving = (*_leaving(state, records), *_lost(state, records))
    groups = {(job.id, group.name): (job, group) for job, group in arriving}
    return tuple(task for job, group in groups.values() for task in tasks_to_check(job, group, logins))


def tasks_to_check(job: Job, group: TaskGroup, logins: RegistryLogins) -> tuple[ArrivingTask, ...]:
    """The group's tasks that need an image or an account, which another node may lack."""
    return tuple(
        ArrivingTask(
            job_id=job.id,
            driver=task.driver,
            config=logins.config_of(job.namespace, task),
            user=_host_user(task),
            namespace=job.namespace if job.restricted else "",
            pinned_image=task.image_pin.for_driver(job.image_owner) if task.image_pin else None,
            is_uploaded=bool(task.image_pin and task.image_pin.upload),
        )
        for task in group.tasks
        if "image" in task.config or _host_user(task)
    )


def _host_user(task: Task) -> str:
    """The account that the task needs on its node; "" if it needs none, or the name is interpolated."""
    return task.user if task.driver in ("exec", "raw_exec", "java") and "${" not in task.user else ""
