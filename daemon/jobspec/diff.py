"""What changed between two versions of a job, in the form of Nomad's JobDiff. Pure.

Theory: structs are compared by their own lists of fields, so a new field of the model needs no code here. Scalars
become fields. Maps become fields named `Meta[key]`. Lists of strings and inner structs become objects. Lists of structs
are matched by name if they have one, networks by position, and all others as a set (one removed, one added). A driver's
config is flattened (`port_map[0][db]`).
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import msgspec

from daemon.jobspec.difftypes import FieldDiff, JobDiff, ObjectDiff, TaskDiff, TaskGroupDiff
from daemon.jobspec.file_diff import file_fields, without_contents, without_files
from daemon.jobspec.schema.tables import JOB
from daemon.jobspec.updates import changes_pin, replaces_task
from daemon.model.base import encode, wire_name
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.projects import as_if_encrypted, is_encrypted_in
from daemon.model.releases.recipes import compared
from daemon.model.releases.task_variables import NO_VARIABLES
from daemon.model.resources import Network
from daemon.model.scheduling.annotation import GroupAnnotation

#: the fields that only servers set are not compared, but for these, which change what runs.
_COMPARED = {"stop", "payload", "dispatch_idempotency_token", "denied_host_volumes"}
#: a job's `update` is merged into its groups, and is compared there.
_JOB_SKIPPED = frozenset({*Job.__struct_fields__} - {*JOB.linked} - _COMPARED) | {
    "id",
    "task_groups",
    "update",
}
#: size of the cache of block differences, while two jobs are compared.
_REMEMBERED = 1024

#: the fields of a task that are not compared as a struct's, with empty values.
_COMPARED_APART: dict[str, Any] = {
    "name": "",
    "config": {},
    "image_pin": None,
    "encrypted_env": (),
    "encrypted_ids": {},
    "overridden_ids": {},
    "recipes": {},
    "variables": NO_VARIABLES,
}

_Content = tuple[list[FieldDiff], list[ObjectDiff]]


def diff_jobs(old: Job | None, new: Job | None, *, contextual: bool = False) -> JobDiff:
    """The difference from `old` to `new`. None means that the job does not exist.

    `contextual`: include unchanged fields of changed objects, with type None.
    """
    if old is not None and new is not None and is_encrypted_in(old, new):
        old = _as_if_encrypted(old, new)
    old, new = old and without_contents(old, new), new and without_contents(new, old)
    walker = _Walker(contextual)
    fields, objects = walker.struct(old, new, _JOB_SKIPPED)
    groups = walker.groups(old.task_groups if old else (), new.task_groups if new else ())
    known = new or old
    return JobDiff(
        type=_type(old, new, bool(_changed(fields) or objects or any(g.type != "None" for g in groups))),
        id=known.id if known else "",
        fields=tuple(fields),
        objects=tuple(objects),
        task_groups=tuple(groups),
    )


def annotate(diff: JobDiff, old: Job | None, new: Job, annotations: Mapping[str, GroupAnnotation]) -> JobDiff:
    """The diff of two jobs, with what the scheduler would do: counts for each group, consequences for each task."""
    groups = []
    for group in diff.task_groups:
        found = annotations.get(group.name)
        updates = {} if found is None else {label: count for label, count in _labels(found) if count}
        tasks = tuple(
            msgspec.structs.replace(task, annotations=_consequence(task, group, old, new))
            for task in group.tasks
        )
        fields = tuple(
            msgspec.structs.replace(field, annotations=_count_consequence(field))
            if field.name == "Count"
            else field
            for field in group.fields
        )
        groups.append(msgspec.structs.replace(group, updates=updates, tasks=tasks, fields=fields))
    return msgspec.structs.replace(diff, task_groups=tuple(groups))


def _labels(found: GroupAnnotation) -> list[tuple[str, int]]:
    return [
        ("create", found.place),
        ("destroy", found.stop),
        ("migrate", found.migrate),
        ("canary", found.canary),
        ("in-place update", found.in_place_update),
        ("create/destroy update", found.destructive_update),
        ("ignore", found.ignore),
        ("preemptions", found.preemptions),
        ("reschedule now", found.reschedule_now),
        ("reschedule later", found.reschedule_later),
    ]


def _consequence(task: TaskDiff, group: TaskGroupDiff, old: Job | None, new: Job) -> tuple[str, ...]:
    if task.type == "None":
        return ()
    if old is None or group.type in ("Added", "Deleted") or task.type in ("Added", "Deleted"):
        return ("forces create",) if "Added" in (group.type, task.type) else ("forces destroy",)
    is_replaced = replaces_task(old, new, group.name, task.name)
    return ("forces create/destroy update",) if is_replaced else ("forces in-place update",)


def _count_consequence(field: FieldDiff) -> tuple[str, ...]:
    if field.type == "None":
        return ()
    before, after = int(field.old or 0), int(field.new or 0)
    return ("forces create",) if after > before else ("forces destroy",)


def _changed(fields: Sequence[FieldDiff]) -> list[FieldDiff]:
    return [field for field in fields if field.type != "None"]


def _type(old: object, new: object, changed: bool) -> str:
    if old is None:
        return "None" if new is None else "Added"
    if new is None:
        return "Deleted"
    return "Edited" if changed else "None"


class _Walker:
    def __init__(self, contextual: bool) -> None:
        self.contextual = contextual
        self._known: dict[tuple[str, bytes, bytes], ObjectDiff] = {}
        self._alike: dict[tuple[bytes, ...], _Content] = {}

    def groups(self, old: Sequence[TaskGroup], new: Sequence[TaskGroup]) -> list[TaskGroupDiff]:
        """Compare groups by name, sorted by name."""
        result = []
        for name, before, after in _by_name(old, new):
            fields, objects = self.alike(before, after, {"name": "", "tasks": ()})
            tasks = self.tasks(before.tasks if before else (), after.tasks if after else ())
            changed = bool(_changed(fields) or objects or any(t.type != "None" for t in tasks))
            result.append(
                TaskGroupDiff(
                    type=_type(before, after, changed),
                    name=name,
                    fields=tuple(fields),
                    objects=tuple(objects),
                    tasks=tuple(tasks),
                )
            )
        return result

    def tasks(self, old: Sequence[Task], new: Sequence[Task]) -> list[TaskDiff]:
        """Compare tasks by name, sorted by name."""
        result = []
        for name, before, after in _by_name(old, new):
            fields, objects = self.alike(without_files(before), without_files(after), _COMPARED_APART)
            fields = [
                *_encrypted_fields(before, after),
                *file_fields(before, after),
                *fields,
                *_pin_fields(before, after),
            ]
            config = self.mapping(
                "Config", before.config if before else None, after.config if after else None
            )
            if config is not None:
                objects = sorted([*objects, config], key=lambda each: each.name)
            changed = bool(_changed(fields) or objects)
            result.append(
                TaskDiff(
                    type=_type(before, after, changed),
                    name=name,
                    fields=tuple(fields),
                    objects=tuple(objects),
                )
            )
        return result

    def alike(self, old: Any, new: Any, blank: dict[str, Any]) -> _Content:
        """The differences of two groups or two tasks, except those in the fields of `blank`."""
        # cached: the groups of a large job have mostly the same content under different names
        key = tuple(encode(msgspec.structs.replace(each, **blank)) if each else b"" for each in (old, new))
        found = self._alike.get(key)
        if found is None:
            found = self.struct(old, new, frozenset(blank))
            if len(self._alike) < _REMEMBERED:
                self._alike[key] = found
        return found

    def struct(self, old: Any, new: Any, skip: frozenset[str] = frozenset()) -> _Content:
        """The differences in fields and objects of two structs of the same type. One of them may be None."""
        if old == new and (old is None or not self.contextual):
            return [], []
        before: dict[str, str] = {}
        after: dict[str, str] = {}
        objects: list[ObjectDiff] = []
        kind: type[msgspec.Struct] = type(new if new is not None else old)
        for field, name, title in _names(kind):
            if field in skip:
                continue
            left = getattr(old, field) if old is not None else None
            right = getattr(new, field) if new is not None else None
            if (_is_scalar(left) and _is_scalar(right)) or (_is_plain_map(left) and _is_plain_map(right)):
                _flatten(name, left, before)
                _flatten(name, right, after)
            else:
                objects += self.objects(title, left, right)
        return self.fields(before, after), sorted(objects, key=lambda each: each.name)

    def fields(self, before: dict[str, str], after: dict[str, str]) -> list[FieldDiff]:
        """Compare two maps of flattened fields."""
        result = []
        for name in sorted(before.keys() | after.keys()):
            left, right = before.get(name, ""), after.get(name, "")
            if left == right:
                # unlike a field of a struct, an entry of a map or a list may be empty and still exist
                if "[" in name and (name in before) != (name in after):
                    result.append(
                        FieldDiff(type="Added" if name in after else "Deleted", name=name, old="", new="")
                    )
                elif self.contextual and left:
                    result.append(FieldDiff(type="None", name=name, old=left, new=right))
                continue
            kind = "Added" if not left else "Deleted" if not right else "Edited"
            result.append(FieldDiff(type=kind, name=name, old=left, new=right))
        return result

    def mapping(self, name: str, old: Any, new: Any) -> ObjectDiff | None:
        """Compare two free-form objects, flattened."""
        before: dict[str, str] = {}
        after: dict[str, str] = {}
        _flatten("", old, before)
        _flatten("", new, after)
        fields = self.fields(before, after)
        if not _changed(fields):
            return None
        kind = _type(before or None, after or None, True)
        return ObjectDiff(type=kind, name=name, fields=tuple(fields))

    def objects(self, name: str, old: Any, new: Any) -> list[ObjectDiff]:
        """Compare an inner struct, or a list or map of structs or strings."""
        if isinstance(old, dict) or isinstance(new, dict):
            left, right = old or {}, new or {}
            pairs = [(left.get(key), right.get(key)) for key in sorted(left.keys() | right.keys())]
            return [each for pair in pairs for each in self.object(name, *pair)]
        if isinstance(old, tuple) or isinstance(new, tuple):
            return self.sequence(name, old or (), new or ()) or _reordered(name, old or (), new or ())
        return self.object(name, old, new)

    def object(self, name: str, old: Any, new: Any) -> list[ObjectDiff]:
        """Compare one inner struct."""
        if old == new:
            return []
        # cached: a job with thousands of groups has mostly the same blocks in all of them
        key = (name, encode(old), encode(new))
        found = self._known.get(key)
        if found is None:
            fields, inner = self.struct(old, new)
            kind = _type(old, new, True)
            found = ObjectDiff(type=kind, name=name, fields=tuple(fields), objects=tuple(inner))
            if len(self._known) < _REMEMBERED:
                self._known[key] = found
        return [found]

    def sequence(self, name: str, old: tuple[Any, ...], new: tuple[Any, ...]) -> list[ObjectDiff]:
        """Compare two lists: strings, networks by position, named structs by name, others as a set."""
        sample = (*old, *new)
        if all(_is_scalar(each) for each in sample):
            return self.texts(name, old, new)
        if isinstance(sample[0], Network):
            count = max(len(old), len(new))
            pairs = [(_at(old, at), _at(new, at)) for at in range(count)]
            return [each for pair in pairs for each in self.object(name, *pair)]
        key = next((key for key in ("label", "name") if hasattr(sample[0], key)), None)
        # several services may have one name
        if key is not None and all(
            len({getattr(each, key) for each in side}) == len(side) for side in (old, new)
        ):
            left = {getattr(each, key): each for each in old}
            right = {getattr(each, key): each for each in new}
            names = sorted(left.keys() | right.keys())
            return [
                _naming(each, key, one)
                for one in names
                for each in self.object(name, left.get(one), right.get(one))
            ]
        gone = [each for each in old if each not in new]
        come = [each for each in new if each not in old]
        pairs = [(each, None) for each in gone] + [(None, each) for each in come]
        return [each for pair in pairs for each in self.object(name, *pair)]

    def texts(self, name: str, old: tuple[Any, ...], new: tuple[Any, ...]) -> list[ObjectDiff]:
        """The difference of two lists of strings: one object with a field for each string."""
        gone = [each for each in old if each not in new]
        come = [each for each in new if each not in old]
        if not gone and not come:
            return []
        fields = [FieldDiff(type="Added", name=name, old="", new=_text(each)) for each in come]
        fields += [FieldDiff(type="Deleted", name=name, old=_text(each), new="") for each in gone]
        if self.contextual:
            same = [_text(each) for each in new if each in old]
            fields += [FieldDiff(type="None", name=name, old=each, new=each) for each in same]
        return [ObjectDiff(type=_type(old or None, new or None, True), name=name, fields=tuple(fields))]


def _pin_fields(old: Task | None, new: Task | None) -> list[FieldDiff]:
    """A pin shows only where it says what nothing else does: that the same name stands for another image."""
    if old is None or new is None or old.pinnable_image != new.pinnable_image or not changes_pin(old, new):
        return []
    before, after = (
        f"{task.pinnable_image} ({task.image_pin.short if task.image_pin else 'not pinned'})"
        for task in (old, new)
    )
    return [FieldDiff(type="Edited", name="Image", old=before, new=after)]


def _as_if_encrypted(old: Job, new: Job) -> Job:
    """A value that is merely encrypted has not changed."""
    return old.with_tasks(lambda group, task: as_if_encrypted(old, group.name, compared(task), new))


def _encrypted_fields(old: Task | None, new: Task | None) -> list[FieldDiff]:
    """The names whose values differ. Their ids would tell people nothing."""
    before, after = (
        {name: task.encrypted_ids.get(name, "") for name in task.encrypted_env} if task else {}
        for task in (old and compared(old), new and compared(new))
    )

    def new_text(name: str) -> str:
        if name not in after:
            return ""
        return "(changed)" if name in before else "(encrypted)"

    return [
        FieldDiff(
            type=_type(before.get(name), after.get(name), True),
            name=f"EncryptedEnv[{name}]",
            old="(encrypted)" if name in before else "",
            new=new_text(name),
        )
        for name in sorted(before.keys() | after.keys())
        if before.get(name) != after.get(name)
    ]


def _reordered(name: str, old: tuple[Any, ...], new: tuple[Any, ...]) -> list[ObjectDiff]:
    """The difference of two lists with the same members. Blocks are named by their old positions."""
    if old == new:
        return []
    before, after = (
        ", ".join(_text(each if _is_scalar(each) else old.index(each) + 1) for each in side)
        for side in (old, new)
    )
    order = FieldDiff(type="Edited", name="Order", old=before, new=after)
    return [ObjectDiff(type="Edited", name=name, fields=(order,))]


def _naming(diff: ObjectDiff, key: str, value: str) -> ObjectDiff:
    """An edited block with its unchanged name, which says which one of several it is."""
    name = FieldDiff(type="None", name=wire_name(key), old=value, new=value)
    if diff.type != "Edited" or not value or name in diff.fields:
        return diff
    return msgspec.structs.replace(diff, fields=(name, *diff.fields))


@cache
def _names(kind: type[msgspec.Struct]) -> tuple[tuple[str, str, str], ...]:
    """The fields of a struct, each with its name on the wire and its name as an object of the diff."""
    titles = {
        each.field: each.title for block in JOB.walk() if block.struct is kind for each in block.children
    }
    return tuple(
        (field, wire_name(field), titles.get(field) or wire_name(field)) for field in kind.__struct_fields__
    )


def _by_name(old: Sequence[Any], new: Sequence[Any]) -> list[tuple[str, Any, Any]]:
    left = {each.name: each for each in old}
    right = {each.name: each for each in new}
    return [(name, left.get(name), right.get(name)) for name in sorted(left.keys() | right.keys())]


def _at(items: tuple[Any, ...], at: int) -> Any:
    return items[at] if at < len(items) else None


def _is_scalar(value: Any) -> bool:
    return value is None or isinstance(value, bool | int | float | str | bytes)


def _is_plain_map(value: Any) -> bool:
    return value is None or (
        isinstance(value, dict) and not any(isinstance(each, msgspec.Struct) for each in value.values())
    )


def _text(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, bytes):
        return f"{len(value)} bytes" if value else ""
    return str(value)


def _flatten(name: str, value: Any, into: dict[str, str]) -> None:
    if isinstance(value, dict):
        for key, each in value.items():
            _flatten(f"{name}[{key}]" if name else str(key), each, into)
    elif isinstance(value, list | tuple):
        for at, each in enumerate(value):
            _flatten(f"{name}[{at}]", each, into)
    elif value is not None:
        into[name] = _text(value)
