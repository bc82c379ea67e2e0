"""Hides the values of a project's environment in the differences that are printed. Pure.

Theory: before edition 3, a job has the values from `env_file` and from variables in its `env`, and does not say which
they are. Only the file that is being planned tells, and only of the new values. All others are hidden.
"""

from collections.abc import Callable, Collection, Mapping

from msgspec.structs import replace

from daemon.jobspec.difftypes import FieldDiff, JobDiff, TaskDiff
from daemon.model.editions import RELEASES_EDITION, edition_of
from daemon.model.job import COMPOSE_META, Job

HIDDEN = "(hidden)"
#: takes the names of a task and of a variable.
_IsHidden = Callable[[str, str], bool]


def hidden_in_plan(diff: JobDiff, before: Job | None, private: Mapping[str, Collection[str]]) -> JobDiff:
    """`private`: by service, the names whose new values are not written in the Compose file."""
    hides_old = before is None or edition_of(before) < RELEASES_EDITION
    return _hidden(diff, lambda *_: hides_old, lambda task, name: name in private.get(task, ()))


def hidden_in_history(diff: JobDiff, older: Job, newer: Job) -> JobDiff:
    """A job of edition 1 cannot be told from that of a job file, unless one of the versions has another edition."""
    if COMPOSE_META not in older.meta | newer.meta:
        return diff
    hides_old, hides_new = (edition_of(job) < RELEASES_EDITION for job in (older, newer))
    return _hidden(diff, lambda *_: hides_old, lambda *_: hides_new)


def changed_values(diff: JobDiff) -> list[str]:
    """The names of the encrypted values that are added to, changed in or removed from a task that stays."""
    tasks = (task for group in diff.task_groups for task in group.tasks if task.type == "Edited")
    fields = (field for task in tasks for field in task.fields)
    prefix = "EncryptedEnv["
    return sorted({field.name[len(prefix) : -1] for field in fields if field.name.startswith(prefix)})


def _hidden(diff: JobDiff, hides_old: _IsHidden, hides_new: _IsHidden) -> JobDiff:
    def of_field(task: str, field: FieldDiff) -> FieldDiff:
        name = field.name.removeprefix("Env[").removesuffix("]")
        if field.name != f"Env[{name}]":
            return field
        old = HIDDEN if field.old and hides_old(task, name) else field.old
        new = HIDDEN if field.new and hides_new(task, name) else field.new
        return replace(field, old=old, new=new)

    def of_task(task: TaskDiff) -> TaskDiff:
        return replace(task, fields=tuple(of_field(task.name, field) for field in task.fields))

    groups = (replace(group, tasks=tuple(map(of_task, group.tasks))) for group in diff.task_groups)
    return replace(diff, task_groups=tuple(groups))
