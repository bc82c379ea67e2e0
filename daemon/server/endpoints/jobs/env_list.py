"""What `env list` shows of a job. Pure."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from daemon.api.env import EnvEntry
from daemon.model.errors import NotFound
from daemon.model.job import Job, Task
from daemon.model.releases.env_overrides import hides_file, with_overrides
from daemon.model.releases.recipes import Read, Values, formulas, has_recipe, is_part, needed_by, variable_id
from daemon.state.job_index import JobKey
from daemon.state.state import State


class Listed(NamedTuple):
    entry: EnvEntry
    value_of: Callable[[Read], str]


def require_group(job: Job, name: str) -> None:
    if name and job.group(name) is None:
        names = ", ".join(group.name for group in job.task_groups)
        raise NotFound(f'job "{job.id}" has no group "{name}"; it has {names}')


def entries_of(state: State, key: JobKey, group_name: str) -> list[Listed]:
    """A job's encrypted variables, by name and group. Raises: NotFound."""
    overrides, versions = state.env_overrides(*key), state.versions_with_values(*key)
    if not (versions or overrides):
        raise NotFound(f'there is no job "{key[1]}", and no value was set for it', job_id=key[1])
    job = with_overrides(versions[0], overrides) if versions else None
    rows = dict(_of_tasks(job)) if job is not None else {}
    used_ids = {value_id for _, _, value_id in rows}
    for override in overrides:
        if override.value_id not in used_ids:
            entry = EnvEntry(
                name=override.name, group=override.group, is_override=True, is_for_group=bool(override.group)
            )
            rows[override.name, override.group, override.value_id] = Listed(
                entry, partial(_stored, override.value_id)
            )
    if job is not None and all(override.group != group_name for override in overrides):
        require_group(job, group_name)
    return [rows[place] for place in sorted(rows) if not group_name or place[1] in ("", group_name)]


def _of_tasks(job: Job) -> Iterator[tuple[tuple[str, str, str], Listed]]:
    """Each after its name, its group and the id of its value."""
    set_for = {(override.name, override.group) for override in job.env_overrides}
    for group in job.task_groups:
        for task in group.tasks:
            for name, value_id, is_override, value_of in _of_task(task):
                entry = EnvEntry(
                    name=name,
                    group=group.name,
                    is_override=is_override,
                    hides_file=is_override and hides_file(task, name),
                    is_for_group=(name, group.name) in set_for,
                )
                yield (name, group.name, value_id), Listed(entry, value_of)


def _of_task(task: Task) -> Iterator[tuple[str, str, bool, Callable[[Read], str]]]:
    """Its environment, and the variables that are not in it under their own names."""
    variables = {*task.variables.ids, *task.variables.set_ids}
    for name, formula in formulas(task).items():
        is_variable = name in variables and has_recipe(task, name) and needed_by(task, name)[:1] == [name]
        if not (is_part(name) or is_variable):
            yield name, formula, name in task.overridden_ids, partial(_of_name, task, name)
    for name in variables:
        is_override = name in task.variables.set_ids
        if is_override or name not in task.encrypted_ids:
            yield name, variable_id(task, name), is_override, partial(_of_variable, task, name)


def _stored(value_id: str, read: Read) -> str:
    return read(value_id)


def _of_name(task: Task, name: str, read: Read) -> str:
    return Values(task, read).of(name) or ""


def _of_variable(task: Task, name: str, read: Read) -> str:
    return Values(task, read).variable(name) or ""
