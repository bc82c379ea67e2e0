"""Files whose contents are stored encrypted, outside of their job: those that a Compose project sends, and its secrets.

Theory: such a file is a template with `encrypted`, whose `value_id` names one of the values that `encrypted_env.py`
explains. So it takes effect with its version, and returns with an automatic revert. A sent file is part of the code. A
secret is a value: all tasks that name it share one, and a revert by a person keeps the current one.

A project of 0.6 has its sent files in the text of templates, and its secrets in variables. A container gets the same
files either way, so a version records in `plain_files` which earlier ones have its contents in that form, and replaces
none of their containers for that.
Pure.
"""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple
lazy import base64
lazy import json

from msgspec.structs import replace

from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.enclosure import Enclosure
from daemon.model.template import Template

#: for the sent files of one version, and again for its secrets.
SENT_BYTES_MAX = 512 * 1024
SENT_FILES_MAX = 200
_ENCODED = re.compile(r'\{\{ base64Decode "([\w+/=]*)" \}\}')
_STRING = r'("(?:[^"\\]|\\.)*")'
_ITEM = re.compile(
    rf"\{{\{{ with nomadVar {_STRING} \}}\}}\{{\{{ index \. {_STRING} \| print"
    r"( \| base64Decode)? \}\}\{\{ end \}\}"
)


class Item(NamedTuple):
    """Where a variable has a secret."""

    path: str
    key: str
    is_base64: bool = False

    @property
    def template_text(self) -> str:
        item = f"index . {json.dumps(self.key)} | print{' | base64Decode' * self.is_base64}"
        return f"{{{{ with nomadVar {json.dumps(self.path)} }}}}{{{{ {item} }}}}{{{{ end }}}}"


def item_of(template: Template) -> Item | None:
    """The item that a template writes as a secret of a Compose service."""
    found = _ITEM.fullmatch(template.data) if template.is_project_secret else None
    try:
        return found and Item(json.loads(found[1]), json.loads(found[2]), bool(found[3]))
    except ValueError:
        return None


def verbatim(data: bytes) -> dict[str, str]:
    """The attributes of a template that renders exactly these bytes."""
    text = data.decode(errors="replace")
    if not data or "\0" in text or text.encode() != data:
        return {"data": f'{{{{ base64Decode "{base64.b64encode(data).decode()}" }}}}'}
    if "{{" not in text:
        return {"data": text}
    unused = next(word for number in range(len(text)) if (word := f"<unused{number or ''}") not in text)
    return {"left_delimiter": unused, "data": text}


def plain_content(template: Template) -> bytes:
    """The reverse of `verbatim`."""
    encoded = None if template.left_delimiter.startswith("<unused") else _ENCODED.fullmatch(template.data)
    return base64.b64decode(encoded[1]) if encoded else template.data.encode()


def secret_name(template: Template) -> str:
    """That of the secret which it writes, in either form, or ""."""
    item = item_of(template)
    return item.key if item is not None else template.secret


def encrypted_files(job: Job) -> Iterator[tuple[TaskGroup, Task, Template]]:
    for group in job.task_groups:
        for task in group.tasks:
            yield from ((group, task, template) for template in task.templates if template.encrypted)


def secret_ids(job: Job) -> dict[str, str]:
    """By the name of a secret, the id of its value."""
    return {file.secret: file.value_id for _, _, file in encrypted_files(job) if file.secret}


def size_problems(enclosure: Enclosure) -> Iterator[str]:
    secrets = list(enclosure.secrets.values())
    sent = [file.content for file in enclosure.sent]
    for what, contents in (("secrets", secrets), ("sent files", sent)):
        if len(contents) > SENT_FILES_MAX or sum(map(len, contents)) > SENT_BYTES_MAX:
            yield f"a job can have {SENT_FILES_MAX} {what}, with {SENT_BYTES_MAX // 1024} KB in all"


def with_content_of(template: Template, other: Template) -> Template:
    """The template in the form of `other`, with its own place, owner and mode."""
    return replace(
        template,
        data=other.data,
        left_delimiter=other.left_delimiter,
        rolling=other.rolling,
        encrypted=other.encrypted,
        secret=other.secret,
        value_id=other.value_id,
    )


def as_if_files_encrypted(plain: Job, group_name: str, task: Task, other: Job) -> Task:
    """A task of `plain`, with those files encrypted of which `other` has recorded that they are the same."""
    twin = other.task(group_name, task.name) if other.plain_files else None
    if twin is None:
        return task
    # a revert has the files of the version that it repeats
    versions = {plain.version, plain.reverts_to}
    same = {
        file.destination: file
        for file in twin.templates
        if not versions.isdisjoint(other.plain_files.get(plain_key(group_name, task.name, file), ()))
    }
    templates = (
        with_content_of(each, same[each.destination])
        if each.destination in same and not each.encrypted
        else each
        for each in task.templates
    )
    return replace(task, templates=tuple(templates))


def plain_key(group_name: str, task_name: str, file: Template) -> str:
    """For `Job.plain_files`. It has the id, so that it ends with the value."""
    return f"{file.value_id}/{group_name}/{task_name}/{file.destination}"


def with_secrets_of(earlier: Job, present: Job) -> Job:
    """The version that a person reverts to, with the secrets of the one that is in force.

    A secret that was removed since gets its earlier value, because the earlier code needs it.
    """
    shared = {file.secret: file for _, _, file in encrypted_files(present) if file.secret}

    def updated(group: TaskGroup, task: Task) -> Task:
        now = present.task(group.name, task.name)
        own = {name: each for each in (now.templates if now else ()) if (name := secret_name(each))}
        current = shared | own
        templates = (
            with_content_of(each, current[name]) if (name := secret_name(each)) in current else each
            for each in task.templates
        )
        return replace(task, templates=tuple(templates))

    return earlier.with_tasks(updated) if shared or secret_ids(earlier) else earlier


def lost_secrets(before: Job, after: Job, read: Callable[[str], str]) -> Iterator[str]:
    """The secrets of the services that stay which `after` would remove or empty. `read`: a stored value, by its id."""

    def is_blank(file: Template) -> bool:
        # `echo "$UNSET" > file` writes a newline
        return not base64.b64decode(read(file.value_id)).strip()

    later = {secret_name(each): each for task in after.tasks for each in task.templates}
    for group in before.task_groups:
        for task in (task for task in group.tasks if after.task(group.name, task.name) is not None):
            for old in as_if_files_encrypted(before, group.name, task, after).templates:
                name = secret_name(old)
                new = later.get(name)
                is_gone = old.encrypted if new is None else bool(new.secret) and is_blank(new)
                if name and is_gone and not (old.encrypted and is_blank(old)):
                    yield name


def without_secret_ids(task: Task) -> Task:
    return replace(
        task, templates=tuple(replace(each, value_id="") if each.secret else each for each in task.templates)
    )
