"""Keeps a job unchanged when a client of the HTTP API reads it and sends it back. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.jobspec.schema.blocks import BlockDef
from daemon.jobspec.schema.tables import JOB
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.service import Service
from daemon.model.policies import START_FIRST, MigrateStrategy


def with_own_fields(job: Job, stored: Job) -> Job:
    """The job with the stored values of the keys that only encamp has."""
    kept: Job = _with_own(JOB, job, stored)
    groups = tuple(_with_port_labels(group, stored.group(group.name) or group) for group in kept.task_groups)
    groups = tuple(_with_order(group, stored.group(group.name) or group) for group in groups)
    return replace(kept, task_groups=groups)


def _with_order(group: TaskGroup, stored: TaskGroup) -> TaskGroup:
    """A `migrate` block that has only Nomad's defaults arrives as no block."""
    if group.migrate is None and stored.migrate is not None and stored.migrate.order == START_FIRST:
        return replace(group, migrate=MigrateStrategy(order=START_FIRST))
    return group


def _with_own(definition: BlockDef, value: Any, stored: Any) -> Any:
    changes = {field: getattr(stored, field) for field, member in definition.linked.items() if member.own}
    for child in definition.children:
        if child.block is None or not child.field or child.own or not (inner := getattr(value, child.field)):
            continue
        # a port may have moved between the static and the dynamic ones
        before = [
            getattr(stored, each.field)
            for each in definition.children
            if each.name == child.name and each.field
        ]
        if isinstance(inner, dict):
            pairs = zip(inner, _matched(child.block, [*inner.values()], [*before[0].values()]), strict=True)
            changes[child.field] = dict(pairs)
        elif child.many:
            changes[child.field] = _matched(child.block, inner, [each for items in before for each in items])
        elif before[0] is not None:
            changes[child.field] = _with_own(child.block, inner, before[0])
    return replace(value, **changes)


def _matched(definition: BlockDef, items: Any, stored: list[Any]) -> tuple[Any, ...]:
    """Each block with the own fields of the stored one that it continues, if there is one."""
    fields = (definition.label,) if definition.label else definition.match
    known: dict[tuple[Any, ...], list[Any]] = {}
    for each in reversed(stored):
        known.setdefault(tuple(getattr(each, field) for field in fields), []).append(each)
    result = []
    for each in items:
        same = known.get(tuple(getattr(each, field) for field in fields))
        result.append(_with_own(definition, each, same.pop()) if same else each)
    return tuple(result)


def _with_port_labels(group: TaskGroup, stored: TaskGroup) -> TaskGroup:
    """The tasks keep their own labels for those of the group's ports that still exist."""
    ports = {port.label for each in group.networks for port in (*each.reserved_ports, *each.dynamic_ports)}
    labels = {
        task.name: {own: label for own, label in task.port_labels.items() if label in ports}
        for task in stored.tasks
    }
    tasks = tuple(
        replace(task, port_labels=task.port_labels or labels.get(task.name, {})) for task in group.tasks
    )
    return replace(group, tasks=tasks)


def keep_stored_defaults(job: Job, stored: Job) -> Job:
    """The job with the stored form of each block that has the same effect, whether it is inherited or spelled out."""
    same = [group.update for group in job.task_groups] == [group.update for group in stored.task_groups]
    groups = tuple(
        _with_stored_defaults(group, stored.group(group.name) or group) for group in job.task_groups
    )
    return replace(job, update=stored.update if same else job.update, task_groups=groups)


def _with_stored_defaults(group: TaskGroup, stored: TaskGroup) -> TaskGroup:
    spelled = {task.name for task in stored.tasks if task.restart_policy == group.restart_policy}
    tasks = tuple(
        replace(task, restart_policy=task.restart_policy or group.restart_policy)
        if task.name in spelled
        else task
        for task in group.tasks
    )
    is_default = group.migrate is None and stored.migrate == MigrateStrategy()
    return replace(group, tasks=tasks, migrate=stored.migrate if is_default else group.migrate)


def with_nomad_only(job: Job) -> Job:
    """For a job that Nomad has stored. Its default provider is `consul`, so the file has named any other."""

    def marked(services: tuple[Service, ...]) -> tuple[Service, ...]:
        return tuple(replace(service, nomad_only=service.provider == "nomad") for service in services)

    def changed(group: TaskGroup) -> TaskGroup:
        tasks = tuple(replace(task, services=marked(task.services)) for task in group.tasks)
        return replace(group, services=marked(group.services), tasks=tasks)

    return replace(job, task_groups=tuple(map(changed, job.task_groups)))
