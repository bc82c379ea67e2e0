"""Decides whether an allocation can continue under a newer job version, or must be replaced. Pure.

Theory: the declaration of each key says whether it can change while a task runs. The "facts" of a block are the values
that cannot, and an update is destructive if any fact differs. The scheduler also checks that the current node is still
feasible. `job plan` asks the same functions, so its notes agree with what the scheduler does.
"""

from collections.abc import Iterator
from functools import cache
from typing import Any

from msgspec.structs import replace

from daemon.jobspec.schema import tables
from daemon.jobspec.schema.blocks import BlockDef, Child, Key, Update
from daemon.model.enums import JobType
from daemon.model.job import COMPOSE_META, Job, Task, TaskGroup
from daemon.model.releases.encrypted_files import as_if_files_encrypted
from daemon.model.releases.projects import as_if_encrypted, is_encrypted_in
from daemon.model.releases.recipes import compared
from daemon.model.releases.start_order import starts_first


def is_destructive(old_job: Job | None, new_job: Job, group_name: str) -> bool:
    """True when the group's allocations of `old_job` cannot continue as they are under `new_job`."""
    group = new_job.group(group_name)
    followed = [each.group for each in group.depends_on if each.restart] if group is not None else []
    return any(_is_changed(old_job, new_job, name) for name in (group_name, *followed))


def _is_changed(old_job: Job | None, new_job: Job, group_name: str) -> bool:
    old = old_job.group(group_name) if old_job else None
    new = new_job.group(group_name)
    if old is None or new is None or old_job is None or len(old.tasks) != len(new.tasks):
        return True
    return (
        new_job.colocate > old_job.colocate
        or _facts(tables.JOB, old_job) != _facts(tables.JOB, new_job)
        or _facts(tables.GROUP, old) != _facts(tables.GROUP, new)
        or _service_facts(old) != _service_facts(new)
        or (relies_on_surge(new_job, new) and changes_checks(old_job, new_job, group_name))
        or any(replaces_task(old_job, new_job, group_name, task.name) for task in new.tasks)
    )


def changes_checks(old_job: Job | None, new_job: Job, group_name: str) -> bool:
    """Whether the group gets a check that its running allocations may fail, or has one aimed at another address."""
    old = old_job.group(group_name) if old_job else None
    new = new_job.group(group_name)
    if old is None or new is None:
        return False
    before = _checks(old)
    return any(check not in before for check in _checks(new))


def leaves_alone(old_job: Job | None, new_job: Job, group_name: str) -> bool:
    """Whether the group's allocations of `old_job` go on under `new_job`, with no new check to pass."""
    return not (is_destructive(old_job, new_job, group_name) or changes_checks(old_job, new_job, group_name))


def _checks(group: TaskGroup) -> list[tuple[Any, ...]]:
    owners: list[TaskGroup | Task] = [group, *group.tasks]
    return [
        (owner.name, service.port_label, service.address, replace(check, name="", interval_ns=0))
        for owner in owners
        for service in owner.services
        for check in service.checks
    ]


def relies_on_surge(job: Job, group: TaskGroup) -> bool:
    """Whether all instances are updated at once, so that the group relies on additional ones to stay available."""
    rules = group.update
    if rules is None or job.type is not JobType.SERVICE:
        return False
    return rules.max_parallel >= group.count and (rules.canary > 0 or starts_first(group))


def replaces_task(old_job: Job, new_job: Job, group_name: str, task_name: str) -> bool:
    """True when the changes to one task alone are destructive."""
    if _task_facts(old_job, new_job, group_name, task_name) != _task_facts(
        new_job, old_job, group_name, task_name
    ):
        return True
    return changes_pin(old_job.task(group_name, task_name), new_job.task(group_name, task_name))


def changes_pin(old: Task | None, new: Task | None) -> bool:
    """Whether a container of `old` may have another image than `new` asks for, although the name is the same."""
    if old is None or new is None:
        return False
    if old.image_pin is not None and new.image_pin is not None:
        return not old.image_pin.is_same_image(new.image_pin)
    only_pin = old.image_pin or new.image_pin
    return only_pin is not None and not only_pin.was_running


def deferred_changes(old_job: Job, new_job: Job) -> Iterator[str]:
    """Warnings about changes in place that a running task does not get, because its driver reads them at the start."""
    old_groups = {group.name: group for group in old_job.task_groups}
    for group in new_job.task_groups:
        for task in group.tasks if group.name in old_groups else ():
            old = old_groups[group.name].task(task.name)
            if old is None or replace(old.log_config, quote=task.log_config.quote) == task.log_config:
                continue
            if not is_destructive(old_job, new_job, group.name):
                yield (
                    f'the new log limits of task "{task.name}" in group "{group.name}" apply from its next start; '
                    "`encamp job restart` restarts it"
                )


def _task_facts(job: Job, other: Job, group_name: str, task_name: str) -> tuple[Any, ...] | None:
    """`other`: the version with which `job` is compared."""
    group = job.group(group_name)
    task = group.task(task_name) if group is not None else None
    if group is None or task is None:
        return None
    # it does not matter at which level a value of `meta` is written
    meta = job.meta | group.meta | task.meta
    task = compared(task)
    if is_encrypted_in(job, other):
        task = as_if_encrypted(job, group_name, task, other)
        meta[COMPOSE_META] = other.meta.get(COMPOSE_META, "")
    task = as_if_files_encrypted(job, group_name, task, other)
    return _facts(tables.TASK, task), _service_facts(task), meta


def _service_facts(owner: TaskGroup | Task) -> dict[str, Any]:
    """The proxy's listeners and the tasks' variables are also made from the name and port of a service in the mesh."""
    return {
        each.name: (each.port_label, facts)
        for each in owner.services
        if (facts := _facts(tables.SERVICE, each))
    }


def _facts(definition: BlockDef, value: Any) -> Any:
    """What must not change in a block. It is empty if the block may also be added or removed in place."""
    if _is_fixed(definition):
        return (value,)
    found = {}
    for field, member, update in _members(definition):
        inner = getattr(value, field)
        if inner != member.initial and (fact := _fact(member, update, inner)):
            found[field] = fact
    if definition.update is Update.DESTRUCTIVE:
        return getattr(value, definition.label) if definition.label else "", found
    return found


def _fact(member: Key | Child, update: Any, value: Any) -> Any:
    if callable(update):
        return (update(value),)
    if update is Update.DESTRUCTIVE:
        return (value,)
    assert isinstance(member, Child) and member.block is not None
    items = value.values() if isinstance(value, dict) else value if member.many else (value,)
    return [facts for each in items if (facts := _facts(member.block, each))]


@cache
def _members(definition: BlockDef) -> list[tuple[str, Key | Child, Any]]:
    """The members that have facts, with their `update`. That is None for an inner block whose keys decide."""
    found = []
    for field, member in definition.linked.items():
        inner = member.block if isinstance(member, Child) else None
        update = member.update or (definition.update if inner is None else None)
        if update not in (Update.IN_PLACE, Update.CONDITIONAL) and (update or (inner and _members(inner))):
            found.append((field, member, update))
    return found


@cache
def _is_fixed(definition: BlockDef) -> bool:
    """True when every change in the block is destructive, so that its structs can be compared whole."""
    fixed = [
        member
        for _, member, update in _members(definition)
        if update is Update.DESTRUCTIVE or (update is None and _is_fixed(member.block))  # type: ignore[union-attr]
    ]
    return definition.update is Update.DESTRUCTIVE and len(fixed) == len(definition.linked)
