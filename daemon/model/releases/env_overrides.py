"""Overrides: the values of `encamp env set`, which win over those of a job's file. Pure.

Theory: overrides are part of a version, so an automatic revert undoes a bad one. Every submission inherits them. A
stored task has them among its encrypted values, and remembers which of the file's values they hide, so that they can be
taken off again. Until a job exists, they wait in a row of their own.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput
from daemon.model.job import EnvOverride, Job, Task, TaskGroup
from daemon.model.releases.encrypted_env import value_key, value_keys
from daemon.model.releases.encrypted_files import secret_name
from daemon.model.releases.recipes import RECIPES_SINCE, compared, needed

#: of one job; and the jobs of a namespace that have overrides before their first deployment.
OVERRIDES_MAX = 1000
WAITING_JOBS_MAX = 100
AUTHORS_SINCE = 7
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,255}")


class WaitingEnv(Wire, frozen=True, kw_only=True):
    """The values of a job that does not exist yet, or was purged."""

    namespace: str
    job_id: str
    overrides: tuple[EnvOverride, ...] = ()
    #: the ids of the tokens that have set them, unless those may do everything.
    authors: tuple[str, ...] = ()
    #: the last version of a purged job, without its overrides and its contents. It holds the values of its file.
    purged: Job | None = None

    newer: ClassVar[dict[str, int]] = {"authors": AUTHORS_SINCE, "purged": 7}

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id

    @property
    def value_keys(self) -> set[str]:
        of_file = value_keys([self.purged] if self.purged is not None else [])
        return of_file | {value_key(*self.key, override.value_id) for override in self.overrides}


def check_name(name: str) -> None:
    """The message leaves the name out, since a mistyped command may have a password in its place."""
    if not _NAME.fullmatch(name):
        raise InvalidInput(
            "the name of a variable has up to 256 letters, digits and the characters _ . -, and begins with a letter "
            "or _; write KEY=VALUE"
        )


def has_strangers(job: Job) -> bool:
    """Whether it has several services, and nothing says which of them are the application."""
    return job.is_project and not job.env_file_tasks and len(job.tasks) > 1


def _is_for_environment(job: Job, task: Task, override: EnvOverride) -> bool:
    if override.group:
        return True
    if override.is_narrow and has_strangers(job):
        return override.name in task.env or override.name in task.encrypted_env
    return not job.env_file_tasks or task.name in job.env_file_tasks


def _overrides_of(job: Job, group: TaskGroup) -> list[EnvOverride]:
    """Those for the job, and then those for the group, which win."""
    return [
        override for scope in ("", group.name) for override in job.env_overrides if override.group == scope
    ]


def without_overrides(job: Job) -> Job:
    """The job as its file describes it."""
    if not (job.env_overrides or any(map(_has_traces, job.tasks))):
        return job

    def plain(group: TaskGroup, task: Task) -> Task:
        hidden = task.overridden_ids
        return replace(
            task,
            encrypted_env=tuple(
                name for name in task.encrypted_env if hidden.get(name) != "" or name in task.recipes
            ),
            encrypted_ids={
                name: value_id for name, value_id in (task.encrypted_ids | hidden).items() if value_id
            },
            overridden_ids={},
            variables=replace(task.variables, set_ids={}, equals={}),
        )

    return replace(job.with_tasks(plain), env_overrides=())


def _has_traces(task: Task) -> bool:
    return bool(task.overridden_ids or task.variables.set_ids or task.variables.equals)


def with_overrides(job: Job, overrides: tuple[EnvOverride, ...]) -> Job:
    """The job with these overrides in place of those that it has. It no longer knows which of its values are equal."""
    plain = without_overrides(job)
    if not overrides:
        return plain
    changed = replace(plain, env_overrides=overrides)

    def overridden(group: TaskGroup, task: Task) -> Task:
        in_scope, variables = _overrides_of(changed, group), needed(task)
        set_ids = {each.name: each.value_id for each in in_scope if each.name in variables}
        own = {each.name: each.value_id for each in in_scope if _is_for_environment(changed, task, each)}
        return replace(
            task,
            encrypted_env=tuple(sorted({*task.encrypted_env, *own})),
            encrypted_ids=dict(sorted((task.encrypted_ids | own).items())),
            overridden_ids={name: task.encrypted_ids.get(name, "") for name in sorted(own)},
            variables=replace(task.variables, set_ids=dict(sorted(set_ids.items()))),
        )

    return changed.with_tasks(overridden)


def unreached(job: Job) -> list[str]:
    """The names of the overrides for the whole job that no service gets, because none of them refers to it."""
    named = {name for task in job.tasks for name in (*task.overridden_ids, *task.variables.set_ids)}
    return [each.name for each in job.env_overrides if not each.group and each.name not in named]


def is_secret(job: Job, group_name: str, name: str) -> bool:
    """Whether a group, or with "" any, has a Compose secret of this name. No override changes such a file."""
    groups = (group for group in job.task_groups if group_name in ("", group.name))
    return any(
        secret_name(file) == name for group in groups for task in group.tasks for file in task.templates
    )


def edited(
    overrides: Iterable[EnvOverride],
    group: str,
    value_ids: Mapping[str, str],
    unset: Iterable[str],
    level: int,
) -> tuple[EnvOverride, ...]:
    """The overrides after `env set` or `env unset`. Unsetting a name for the job removes it from its groups too."""
    removed = set(unset)
    by_place = {
        (override.name, override.group): override
        for override in overrides
        if override.name not in removed or group not in ("", override.group)
    }
    for name, value_id in value_ids.items():
        new = EnvOverride(
            name=name, group=group, value_id=value_id, is_narrow=not group and level >= RECIPES_SINCE
        )
        by_place[name, group] = replace(by_place.get((name, group), new), value_id=value_id)
    return tuple(by_place[place] for place in sorted(by_place))


def changed_groups(before: Job, after: Job) -> tuple[str, ...]:
    return tuple(
        group.name
        for old, group in zip(before.task_groups, after.task_groups, strict=True)
        if _values_of(old) != _values_of(group)
    )


def _values_of(group: TaskGroup) -> list[dict[str, str]]:
    return [compared(task).encrypted_ids for task in group.tasks]


def hides_file(task: Task, name: str) -> bool:
    """Whether an override of this name hides a value that the file gives the task."""
    is_of_file = task.overridden_ids.get(name) or name in task.env or name in task.variables.ids
    return bool(is_of_file) and (name in task.overridden_ids or name in task.variables.set_ids)


def hidden_ids(task: Task) -> Iterator[tuple[str, str, str]]:
    """For each stored value that an override hides: its name, its id, and that of the override."""
    for name, hidden_id in task.overridden_ids.items():
        if hidden_id:
            yield name, hidden_id, task.encrypted_ids[name]
    for name, set_id in task.variables.set_ids.items():
        if name in task.variables.ids:
            yield name, task.variables.ids[name], set_id
