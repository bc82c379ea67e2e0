"""The files of a Compose project in a difference, which says only that they have changed. Pure."""

from msgspec.structs import replace

from daemon.jobspec.difftypes import FieldDiff, JobDiff
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_files import as_if_files_encrypted, encrypted_files, secret_name
from daemon.model.template import Template

_FILE, _SECRET = "File[", "Secret["


def without_contents(job: Job, other: Job | None) -> Job:
    """If a project encrypts its files, those that a version of 0.6 has in plain text are as private."""
    if other is None or not (job.is_project and any(encrypted_files(other))):
        return job

    def masked(group: TaskGroup, task: Task) -> Task:
        twin = other.task(group.name, task.name)
        secrets = {template.secret for template in twin.templates} if twin is not None else set()
        templates = (
            _masked(each) if each.data and secret_name(each) in {"", *secrets} else each
            for each in as_if_files_encrypted(job, group.name, task, other).templates
        )
        return replace(task, templates=tuple(templates))

    return job.with_tasks(masked)


def _masked(plain: Template) -> Template:
    return replace(
        plain,
        data="",
        left_delimiter=Template().left_delimiter,
        rolling=False,
        encrypted=True,
        secret=secret_name(plain),
        value_id=plain.data,
    )


def without_files(task: Task | None) -> Task | None:
    """The task without what `file_fields` compares."""
    if task is None or not any(template.encrypted for template in task.templates):
        return task
    return replace(task, templates=tuple(replace(template, value_id="") for template in task.templates))


def file_fields(old: Task | None, new: Task | None) -> list[FieldDiff]:
    """The files and secrets whose contents differ. Those that come or go show as templates."""
    before, after = _value_ids(old), _value_ids(new)
    return [
        FieldDiff(type="Edited", name=name, old="(encrypted)", new="(changed)")
        for name in sorted(before.keys() & after.keys())
        if before[name] != after[name]
    ]


def _value_ids(task: Task | None) -> dict[str, str]:
    files = (template for template in task.templates if template.encrypted) if task is not None else ()
    return {
        f"{_SECRET}{file.secret}]" if file.secret else f"{_FILE}{file.destination}]": file.value_id
        for file in files
    }


def changed_files(diff: JobDiff) -> list[str]:
    """The destinations of the sent files whose contents have changed."""
    return _changed(diff, _FILE)


def changed_secrets(diff: JobDiff) -> list[str]:
    return _changed(diff, _SECRET)


def _changed(diff: JobDiff, prefix: str) -> list[str]:
    fields = (field for group in diff.task_groups for task in group.tasks for field in task.fields)
    return sorted({field.name[len(prefix) : -1] for field in fields if field.name.startswith(prefix)})
