"""The steps of admission that give values their ids, and find those that are equal to earlier ones.

daemon/model/releases/encrypted_env.py and recipes.py explain them.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from daemon.model.errors import EncampError
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.enclosure import TaskValues
from daemon.model.releases.encrypted_env import has_encrypted_env
from daemon.model.releases.env_overrides import without_overrides
from daemon.model.releases.recipes import (
    RECIPES_SINCE,
    Held,
    Read,
    Values,
    compared,
    formulas,
    held_by,
    needed,
    with_equals,
    with_variables,
)
from daemon.model.releases.substitution import names_in
from daemon.model.releases.task_variables import NO_VARIABLES, EnvFile, TaskVariables
from daemon.server.context import ServerContext
from daemon.server.submission import Submission

_ID_BYTES = 8


def new_value_id(context: ServerContext) -> str:
    return context.ids.secret(_ID_BYTES).hex()


def may_compare(submission: Submission) -> bool:
    """A plan would tell whether a guess is right. Whoever may submit the job can have it print its values anyway."""
    return submission.call.rights.has("register-job", submission.job.namespace)


def reader(submission: Submission) -> Read:
    """Of the job's stored values, and of those that the submission encloses."""
    return submission.parts.encrypted_values.reader(submission.job, submission.enclosure)


def assign_ids(submission: Submission) -> Job:
    """A value that a kept version has gets that id again. A name or a variable without a value keeps its value."""
    job = without_overrides(submission.job)
    if not (has_encrypted_env(job) or submission.enclosure.tasks):
        return job.with_tasks(lambda _, task: replace(task, variables=NO_VARIABLES))
    return job.with_tasks(_Assignment(submission).with_ids)


class _Assignment:
    def __init__(self, submission: Submission) -> None:
        self._submission = submission
        self._versions = list(
            map(without_overrides, submission.state.versions_with_values(*submission.job.key))
        )
        self._current_tasks = self._versions[0].tasks if self._versions else []
        self._given = {(given.group, given.task): given for given in submission.enclosure.tasks}
        self._unset = submission.unset
        #: by the id of a variable: what the command has for it. It cannot know what a missing env file refers to.
        self._successors = {
            task.variables.ids[name]: value
            for given in submission.enclosure.tasks
            if self._versions and (task := self._versions[0].task(given.group, given.task)) is not None
            for name, value in given.variables.items()
            if name in task.variables.ids
        }
        #: by name and value, so that all tasks share a variable.
        self._variable_ids: dict[tuple[str, str], str] = {}

    def with_ids(self, group: TaskGroup, task: Task) -> Task:
        current = self._versions[0].task(group.name, task.name) if self._versions else None
        former = [
            each for version in self._versions if (each := version.task(group.name, task.name)) is not None
        ]
        given = self._given.get((group.name, task.name))
        if given is None:
            # as from a job file
            given = TaskValues(group="", task="", values={}, env_files=_files_of(current, task))
        ids = {}
        for name in task.encrypted_env:
            current_id = current.encrypted_ids.get(name, "") if current is not None else ""
            if name in given.values:
                known_ids = (each.encrypted_ids.get(name, "") for each in former)
                ids[name] = self._id_of(given.values[name], current_id, known_ids)
            elif current_id and name not in task.recipes:
                ids[name] = current_id
        task = self._with_env_files(replace(task, encrypted_ids=ids), given.env_files, current)
        return with_variables(task, partial(self._variable, given, current))

    def _id_of(self, value: str, current_id: str, known_ids: Iterable[str]) -> str:
        submission = self._submission
        if not may_compare(submission):
            return current_id or new_value_id(submission.context)
        is_same = partial(submission.parts.encrypted_values.is_same, submission.job.key, value=value)
        candidates = filter(None, dict.fromkeys((current_id, *known_ids)))
        return next(filter(is_same, candidates), "") or new_value_id(submission.context)

    def _variable(self, given: TaskValues, current: Task | None, name: str) -> Held | None:
        own = held_by([current] if current is not None else [], name)
        value = given.variables.get(name, self._successors.get(own.id) if own is not None else None)
        if value is not None:
            known_ids = (
                task.variables.ids.get(name, "") for version in self._versions for task in version.tasks
            )
            value_id = self._id_of(
                value, own.id if own else "", (self._variable_ids.get((name, value), ""), *known_ids)
            )
            if own is not None and value_id == own.id:
                return own
            return Held(self._variable_ids.setdefault((name, value), value_id), names_in(value))
        if name in self._unset:
            return None
        if own is not None or (current is not None and name in needed(current)):
            return own
        return held_by(self._current_tasks, name)

    def _with_env_files(self, task: Task, files: Sequence[EnvFile], current: Task | None) -> Task:
        """A missing file gives what it gave before, unless a later file or the job itself has that name."""
        ids, recipes = dict(task.encrypted_ids), dict(task.recipes)
        origins = {name: number for number, file in enumerate(files) for name in file.names}
        for number, file in enumerate(files):
            for name, holder in self._stored_lines(file, current).items() if file.is_missing else ():
                is_own = name not in origins and (name in task.env or name in task.encrypted_env)
                if is_own or origins.get(name, -1) > number or name in self._unset:
                    continue
                origins[name] = number
                ids.pop(name, None)
                recipes.pop(name, None)
                if name in holder.recipes:
                    recipes[name] = holder.recipes[name]
                else:
                    ids[name] = holder.encrypted_ids[name]
        env_files = tuple(
            EnvFile(path=file.path, names=tuple(sorted(name for name in origins if origins[name] == number)))
            for number, file in enumerate(files)
            if not file.is_missing or any(file.path == each.path for each in self._stored_files())
        )
        return replace(
            task,
            encrypted_env=tuple(sorted({*task.encrypted_env, *ids, *recipes})),
            encrypted_ids=dict(sorted(ids.items())),
            recipes=dict(sorted(recipes.items())),
            variables=TaskVariables(env_files=env_files),
        )

    def _stored_files(self) -> list[EnvFile]:
        return [file for task in self._current_tasks for file in task.variables.env_files]

    def _stored_lines(self, file: EnvFile, current: Task | None) -> dict[str, Task]:
        """By name, a task that has it from this file. A service to which the file is new asks the others."""
        has_it = current is not None and any(each.path == file.path for each in current.variables.env_files)
        return {
            name: task
            for task in ([current] if current is not None and has_it else self._current_tasks)
            for each in task.variables.env_files
            if each.path == file.path
            for name in each.names
            if name in task.encrypted_ids or name in task.recipes
        }


def _files_of(current: Task | None, task: Task) -> tuple[EnvFile, ...]:
    files = current.variables.env_files if current is not None else ()
    return tuple(
        replace(file, names=tuple(name for name in file.names if name in task.encrypted_env))
        for file in files
    )


def record_equals(submission: Submission) -> Job:
    job, state = submission.job, submission.state
    if not has_encrypted_env(job) or state.feature_level < RECIPES_SINCE:
        return job
    return with_equal_values(
        job, state.job_versions(*job.key), reader(submission) if may_compare(submission) else None
    )


def with_equal_values(job: Job, versions: Sequence[Job], read: Read | None) -> Job:
    """Records which formulas give a value that one of these versions has. Without `read`, a new recipe does."""

    def informed(group: TaskGroup, task: Task) -> Task:
        twins = [twin for version in versions if (twin := version.task(group.name, task.name)) is not None]
        earlier = [(twin, formulas(twin), compared(twin).encrypted_ids) for twin in twins]
        equals = {}
        for name, formula in formulas(task).items():
            known = (ids[name] for _, own, ids in earlier if own.get(name) == formula and name in ids)
            older = next(known, None)
            if read is None:
                is_new_form = twins and name in task.recipes and name not in twins[0].recipes
                older = earlier[0][2].get(name) if is_new_form else older
                if twins and twins[0].variables.equals.get(formula) == "":
                    older = ""
            elif older is None and (value := value_of(task, name, read)) is not None:
                same = (
                    ids[name]
                    for twin, _, ids in earlier
                    if name in ids and value_of(twin, name, read) == value
                )
                older = "" if "${" not in value and task.env.get(name) == value else next(same, None)
            if older not in (None, formula):
                equals[formula] = older
        return with_equals(task, equals)

    return job.with_tasks(informed)


def value_of(task: Task, name: str, read: Read) -> str | None:
    """A damaged value equals none. The checks report a faulty recipe."""
    with suppress(EncampError):
        return Values(task, read).of(name)
    return None
