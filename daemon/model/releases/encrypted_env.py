"""Environment variables whose values are stored encrypted, outside of their job. Pure.

Theory: a task lists their names in `encrypted_env`, and the servers record the id of each value in `encrypted_ids`. An
id is random, so it tells nothing about its value. A value never changes: another value gets another id, which makes a
new version of the job, and replaces the task. So each version has its own values for as long as it is kept, and an
automatic revert brings them back. A value belongs to one job, and the ids in a submitted job are ignored. A run
uses the values of its parent, and keeps them until it has ended. So does a launch, until it is removed.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.job import COMPOSE_META, Job, Task, TaskGroup
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.encrypted_files import secret_ids
from daemon.model.releases.projects import PLAIN, encrypts_values
from daemon.model.releases.recipes import (
    Held,
    compared,
    has_recipe,
    held_by,
    is_part,
    needed,
    needed_by,
    shown_name,
    value_ids,
    variable_id,
    with_variables,
    written_recipes,
)
from daemon.model.security.acl import Sealed

#: of one value, which is the limit of a variable too; and of all values of one version.
VALUE_BYTES_MAX = 64 * 1024
VERSION_BYTES_MAX = 1024 * 1024
VALUES_MAX = 10_000
#: the feature level of `Job.values_of`.
LAUNCH_VALUES_SINCE = 7


class EncryptedValue(Wire, frozen=True, kw_only=True):
    """One value as the servers store it."""

    namespace: str
    job_id: str
    id: str
    secret: Sealed

    @property
    def key(self) -> str:
        return value_key(self.namespace, self.job_id, self.id)


def value_key(namespace: str, job_id: str, value_id: str) -> str:
    """Only the id of a job can have a slash, so this is unambiguous."""
    return f"{namespace}/{job_id}/{value_id}"


def value_keys(versions: Iterable[Job]) -> set[str]:
    """The keys of all values that these versions need."""
    return {
        value_key(job.namespace, job.value_owner_id, value_id)
        for job in versions
        for value_id in _value_ids(job)
    }


def _value_ids(job: Job) -> Iterator[str]:
    if job.files_id:
        yield job.files_id
    yield from (override.value_id for override in job.env_overrides)
    for task in job.tasks:
        yield from value_ids(task)
        yield from filter(None, (template.value_id for template in task.templates))


def value_names(job: Job) -> set[str]:
    """The names under which its tasks have values."""
    return {name for task in job.tasks for name in (*task.encrypted_ids, *task.variables.ids)} | secret_ids(
        job
    ).keys()


def has_encrypted_env(job: Job) -> bool:
    return any(task.encrypted_env or task.encrypted_ids for task in job.tasks)


def with_enclosed(job: Job, values: Mapping[str, str]) -> Job:
    """The job with these values for all tasks that list their names."""
    tasks = tuple(
        TaskValues(group=group.name, task=task.name, values=own)
        for group in job.task_groups
        for task in group.tasks
        if (own := {name: values[name] for name in task.encrypted_env if name in values})
    )
    return replace(job, enclosure=Enclosure(tasks=tasks)) if tasks else job


def value_problems(enclosure: Enclosure) -> Iterator[str]:
    """Why the values cannot be stored. No message has a value."""
    total_bytes = 0
    for given in enclosure.tasks:
        for name, value in (*given.values.items(), *given.variables.items()):
            subject = f'the value of "{name}" in "{given.task}"'
            try:
                size = len(value.encode())
            except UnicodeEncodeError:
                yield f"{subject} is not text in UTF-8"
                continue
            total_bytes += size
            if "\0" in value:
                yield f"{subject} cannot contain a NUL character"
            if size > VALUE_BYTES_MAX:
                yield f"{subject} has more than {VALUE_BYTES_MAX // 1024} KB; give the service a file with `secrets`"
    if (
        total_bytes > VERSION_BYTES_MAX
        or sum(len(given.values) + len(given.variables) for given in enclosure.tasks) > VALUES_MAX
    ):
        yield (
            f"a job can have {VALUES_MAX} encrypted values, with {VERSION_BYTES_MAX // 1024} KB in all; give each "
            "service an env_file with only the values that it needs"
        )


def with_values_of(earlier: Job, present: Job) -> Job:
    """The version that a person reverts to, with the encrypted values of the one that is in force.

    A name that was added since stays. One that was removed gets its earlier value, because the earlier code may need
    it. A version that does not encrypt has the same values in `env`, so they count too. In others, `env` is part of
    the code.
    """
    if not (has_encrypted_env(earlier) or has_encrypted_env(present)):
        return earlier
    has_earlier_clear_values = not encrypts_values(earlier)
    has_present_clear_values = not encrypts_values(present)

    def updated(group: TaskGroup, task: Task) -> Task:
        now = present.task(group.name, task.name)
        if now is not None:
            task = _with_names_of(task, now, has_earlier_clear_values, has_present_clear_values)
        return _with_variables_of(task, now, present)

    if has_present_clear_values and encrypts_values(earlier):
        # so that its `env` is hidden from readers
        earlier = replace(earlier, meta=earlier.meta | {COMPOSE_META: PLAIN})
    return earlier.with_tasks(updated)


def _with_names_of(task: Task, now: Task, has_clear_values: bool, has_clear_values_now: bool) -> Task:
    env, ids, recipes = dict(task.env), dict(task.encrypted_ids), dict(task.recipes)
    own_code, later_code = written_recipes(task), written_recipes(now)
    for name in now.encrypted_env:
        is_code = name in later_code and (name in own_code or not (name in env or name in task.encrypted_env))
        if (
            is_code
            or (name in env and not has_clear_values)
            or (is_part(name) and name not in task.encrypted_env)
        ):
            continue
        for place in (env, ids, recipes):
            place.pop(name, None)
        if name in now.recipes:
            recipes[name] = now.recipes[name]
        elif name in now.encrypted_ids:
            ids[name] = now.encrypted_ids[name]
    for name in sorted({*ids, *recipes} & now.env.keys()) if has_clear_values_now else ():
        ids.pop(name, None)
        recipes.pop(name, None)
        env[name] = now.env[name]
    # a line that has come back belongs to no file any more
    variables = replace(task.variables, env_files=now.variables.env_files or task.variables.env_files)
    names = tuple(sorted({*ids, *recipes}))
    return replace(
        task, env=env, encrypted_env=names, encrypted_ids=ids, recipes=recipes, variables=variables
    )


def _with_variables_of(task: Task, now: Task | None, present: Job) -> Task:
    """Those that only the later code needs stay too, for the release that repairs it."""
    needed_now = needed(now) if now is not None else ()

    def find(name: str) -> Held | None:
        own = held_by([now] if now is not None else [], name)
        return own if own or name in needed_now else held_by([*present.tasks, task], name)

    return with_variables(task, find, also=now.variables.ids if now is not None else ())


def _changed_in(one: Task | None, other: Task | None) -> Iterator[str]:
    ours, theirs = (compared(task).encrypted_ids if task is not None else {} for task in (one, other))
    for name in {name for name, _ in ours.items() ^ theirs.items()}:
        holders = [task for task in (one, other) if task is not None and name in task.encrypted_env]
        if not all(has_recipe(task, name) for task in holders):
            yield shown_name(name)
            continue
        for variable in {each for task in holders for each in needed_by(task, name)}:
            ids = [variable_id(task, variable) if task is not None else "" for task in (one, other)]
            if ids[0] != ids[1]:
                yield variable


def changed_names(one: Job, other: Job) -> list[str]:
    """The names and variables that have a value in a task of either, and not the same in the other."""
    places = {
        (group.name, task.name) for job in (one, other) for group in job.task_groups for task in group.tasks
    }
    names = {name for place in places for name in _changed_in(one.task(*place), other.task(*place))}
    secrets = {name for name, _ in secret_ids(one).items() ^ secret_ids(other).items()}
    return sorted(names | secrets)


def encrypted_names(job: Job) -> list[tuple[tuple[str, ...], dict[str, str]]]:
    """What the job's file says about each task's encrypted variables."""
    return [(task.encrypted_env, task.recipes) for task in job.tasks]
