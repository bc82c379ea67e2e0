"""Overrides: the values of `encamp env set`, which win over those of a job's file. Pure.

Theory: overrides are part of a version, so an automatic revert undoes a bad one. Every submission inherits them. A
stored task has them among its encrypted values, and remembers which of the file's values they hide, so that they can be
taken off again. Until a job exists, they wait in a row of their own.
"""

import re
from collections.abc import Iterable, Mapping
from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput
from daemon.model.job import EnvOverride, Job, Task, TaskGroup
from daemon.model.releases.encrypted_env import value_key, value_keys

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


def _gets_values_of_job(job: Job, task: Task) -> bool:
    """Whether the overrides that name no group are for this task."""
    return not job.env_file_tasks or task.name in job.env_file_tasks


def _overrides_of(job: Job, group: TaskGroup, task: Task) -> dict[str, EnvOverride]:
    """The overrides that apply to a task, by name. One for its group wins over one for the job."""
    scopes = ("", group.name) if _gets_values_of_job(job, task) else (group.name,)
    return {
        override.name: override
        for scope in scopes
        for override in job.env_overrides
        if override.group == scope
    }


def without_overrides(job: Job) -> Job:
    """The job as its file describes it."""
    if not (job.env_overrides or any(task.overridden_ids for task in job.tasks)):
        return job

    def plain(group: TaskGroup, task: Task) -> Task:
        hidden = task.overridden_ids
        names = tuple(name for name in task.encrypted_env if hidden.get(name) != "")
        ids = {name: value_id for name, value_id in (task.encrypted_ids | hidden).items() if value_id}
        return replace(task, encrypted_env=names, encrypted_ids=ids, overridden_ids={})

    return replace(job.with_tasks(plain), env_overrides=())


def with_overrides(job: Job, overrides: tuple[EnvOverride, ...]) -> Job:
    """The job with these overrides in place of those that it has."""
    plain = without_overrides(job)
    if not overrides:
        return plain
    changed = replace(plain, env_overrides=overrides)

    def overridden(group: TaskGroup, task: Task) -> Task:
        own = _overrides_of(changed, group, task)
        ids = task.encrypted_ids | {name: override.value_id for name, override in own.items()}
        return replace(
            task,
            encrypted_env=tuple(sorted({*task.encrypted_env, *own})),
            encrypted_ids=dict(sorted(ids.items())),
            overridden_ids={name: task.encrypted_ids.get(name, "") for name in sorted(own)},
        )

    return changed.with_tasks(overridden)


def edited(
    overrides: Iterable[EnvOverride], group: str, value_ids: Mapping[str, str], unset: Iterable[str]
) -> tuple[EnvOverride, ...]:
    """The overrides after `env set` or `env unset`. Unsetting a name for the job removes it from its groups too."""
    removed = set(unset)
    by_place = {
        (override.name, override.group): override
        for override in overrides
        if override.name not in removed or group not in ("", override.group)
    }
    for name, value_id in value_ids.items():
        by_place[name, group] = EnvOverride(name=name, group=group, value_id=value_id)
    return tuple(by_place[place] for place in sorted(by_place))


def changed_groups(before: Job, after: Job) -> tuple[str, ...]:
    return tuple(
        group.name
        for old, group in zip(before.task_groups, after.task_groups, strict=True)
        if [task.encrypted_ids for task in old.tasks] != [task.encrypted_ids for task in group.tasks]
    )


def hides_file(task: Task, name: str) -> bool:
    """Whether an override of this name hides a value that the file gives the task."""
    return name in task.overridden_ids and (bool(task.overridden_ids[name]) or name in task.env)


def hidden_names(job: Job) -> list[str]:
    return sorted({name for task in job.tasks for name in task.overridden_ids if hides_file(task, name)})
