"""Hides the values of a project's environment in differences. Pure."""

from msgspec.structs import replace

from daemon.jobspec.difftypes import FieldDiff, JobDiff, TaskDiff
from daemon.model.job import Job
from daemon.model.releases.projects import encrypts_values
from daemon.model.releases.recipes import shown_name

_HIDDEN = "(hidden)"


def hidden_in_diff(diff: JobDiff, old: Job | None, new: Job) -> JobDiff:
    """For printing. If one version is a project, each that does not encrypt its values may have private ones."""
    if not (new.is_project or (old is not None and old.is_project)):
        return diff
    hides_old = old is None or not encrypts_values(old)
    return without_values(diff, hides_old=hides_old, hides_new=not encrypts_values(new))


def without_values(diff: JobDiff, *, hides_old: bool, hides_new: bool) -> JobDiff:
    def of_field(field: FieldDiff) -> FieldDiff:
        if not field.name.startswith("Env["):
            return field
        old = _HIDDEN if field.old and hides_old else field.old
        new = _HIDDEN if field.new and hides_new else field.new
        return replace(field, old=old, new=new)

    def of_task(task: TaskDiff) -> TaskDiff:
        return replace(task, fields=tuple(map(of_field, task.fields)))

    groups = (replace(group, tasks=tuple(map(of_task, group.tasks))) for group in diff.task_groups)
    return replace(diff, task_groups=tuple(groups))


def changed_values(diff: JobDiff) -> dict[str, list[str]]:
    """The names of the encrypted values that differ in a task that stays, by the type of their difference."""
    tasks = (task for group in diff.task_groups for task in group.tasks if task.type == "Edited")
    prefix = "EncryptedEnv["
    fields = [field for task in tasks for field in task.fields if field.name.startswith(prefix)]
    return {
        kind: sorted({shown_name(field.name[len(prefix) : -1]) for field in fields if field.type == kind})
        for kind in ("Added", "Edited", "Deleted")
    }
