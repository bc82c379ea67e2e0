"""Formats a JobDiff as text for `job plan`. Pure.

Theory: `+` means added, `-` deleted, `+/-` edited. These marks have their own column. Nanoseconds are shown as
durations.
"""

from collections.abc import Iterator
from functools import lru_cache

from daemon.jobspec.diagnostics import printable
from daemon.jobspec.difftypes import FieldDiff, JobDiff, ObjectDiff, TaskDiff, TaskGroupDiff
from daemon.jobspec.schema.tables import JOB
from daemon.model.base import wire_name
from plugins.durations import format_duration

_MARKS = {"Added": "+", "Deleted": "-", "Edited": "+/-", "None": ""}
#: size of the cache of formatted blocks.
_REMEMBERED = 1024
#: (object, field) of the values in nanoseconds. A job, a group or a task is the object "".
_DURATIONS = {
    ("" if child.name in ("group", "task") else child.title, wire_name(field))
    for block in JOB.walk()
    for child in block.children
    if child.field and child.block is not None
    for field in child.block.struct.__struct_fields__
    if field.endswith("_ns")
}
#: fields and blocks that no job file sets.
_INTERNAL = ("NomadOnly", "FromImage", "MigrationBasis")


#: the indentation, the mark or "", and the rest of a line.
MarkedLine = tuple[str, str, str]


def marked_lines(diff: JobDiff, *, verbose: bool = False, brief: bool = False) -> Iterator[MarkedLine]:
    """The lines of a diff. `verbose` includes unchanged groups, tasks and fields. `brief` only names a job, group or
    task that is added or deleted as a whole, because most of its fields are defaults."""
    return _Printer(verbose, brief).job(diff)


def render_diff(diff: JobDiff, *, verbose: bool = False, brief: bool = False) -> str:
    """The lines of `marked_lines` as one text."""
    return "".join(f"{''.join(line)}\n" for line in marked_lines(diff, verbose=verbose, brief=brief))


class _Printer:
    def __init__(self, verbose: bool, brief: bool) -> None:
        self.named_only = ("Added", "Deleted") if brief else ()
        self.verbose = verbose
        # cached: the groups of a job are similar, and thousands of tasks and blocks may differ only in their names
        self.content = lru_cache(_REMEMBERED)(self._content)

    def shown(self, kind: str) -> bool:
        """Whether a part with this type of change is printed."""
        return self.verbose or kind != "None"

    def is_listed(self, field: FieldDiff) -> bool:
        """Whether a field is printed. A name says which block has changed; a new block has many empty defaults."""
        if field.type in self.named_only and field.name.isalpha() and field.name[0].isupper():
            return field.name not in _INTERNAL and (field.old or field.new) not in ("false", "0")
        return self.shown(field.type) or field.name in ("Name", "Label")

    def line(self, indent: int, kind: str, text: str) -> MarkedLine:
        """A line whose mark has a column of its own."""
        mark = _MARKS[kind]
        rest = f"{' ' * (3 - len(mark))} {text}"
        return " " * indent, mark, rest.rstrip() if mark else rest

    def head(self, kind: str, text: str) -> MarkedLine:
        """The first line of a job or a group."""
        mark = _MARKS[kind]
        return "", mark, f" {text}" if mark else text

    def job(self, diff: JobDiff) -> Iterator[MarkedLine]:
        yield self.head(diff.type, f"Job: {self.quote(diff.id)}")
        if diff.type not in self.named_only:
            yield from self.content(0, diff.fields, diff.objects)
        for group in diff.task_groups:
            if self.shown(group.type) or group.updates:
                yield from self.group(group)

    def group(self, diff: TaskGroupDiff) -> Iterator[MarkedLine]:
        """A group, with what would happen to its allocations."""
        updates = ", ".join(f"{count} {label}" for label, count in diff.updates.items())
        text = f"Task Group: {self.quote(diff.name)}" + (f" ({updates})" if updates else "")
        yield self.head(diff.type, text)
        if diff.type not in self.named_only:
            yield from self.content(2, diff.fields, diff.objects)
        for task in diff.tasks:
            if self.shown(task.type):
                yield from self.task(task)

    def task(self, diff: TaskDiff) -> Iterator[MarkedLine]:
        """A task, with the consequence of its change."""
        notes = f" ({', '.join(diff.annotations)})" if diff.annotations else ""
        yield self.line(2, diff.type, f"Task: {self.quote(diff.name)}{notes}")
        if diff.type not in self.named_only:
            yield from self.content(4, diff.fields, diff.objects)

    def _content(
        self, indent: int, fields: tuple[FieldDiff, ...], objects: tuple[ObjectDiff, ...], owner: str = ""
    ) -> list[MarkedLine]:
        """The fields, aligned in a column, then the objects. `owner`: the name of the object that has them."""
        lines: list[MarkedLine] = []
        shown = [field for field in fields if self.is_listed(field)]
        width = max((len(field.name) for field in shown), default=0)
        for field in shown:
            name = printable(field.name) + ":" + " " * (width - len(field.name))
            notes = f" ({', '.join(field.annotations)})" if field.annotations else ""
            lines.append(
                self.line(
                    indent,
                    field.type,
                    f"{name} {self.values(field, (owner, field.name) in _DURATIONS)}{notes}",
                )
            )
        for each in objects:
            if self.shown(each.type) and (self.verbose or each.name not in _INTERNAL):
                lines.append(self.line(indent, each.type, f"{printable(each.name)} {{"))
                lines += self.content(indent + 2, each.fields, each.objects, each.name)
                lines.append(self.line(indent, "None", "}"))
        return lines

    def values(self, field: FieldDiff, is_duration: bool) -> str:
        """`old => new` for an edited field, or its only value."""
        if field.type == "Edited":
            return f"{self.value(field.old, is_duration)} => {self.value(field.new, is_duration)}"
        return self.value(field.old if field.type == "Deleted" else field.new, is_duration)

    def value(self, text: str, is_duration: bool) -> str:
        """A value in quotes. Nanoseconds are shown as a duration."""
        if is_duration and text.lstrip("-").isdigit():
            text = format_duration(int(text))
        return self.quote(text)

    def quote(self, text: str) -> str:
        """The text in double quotes, on one line."""
        inner = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
        return printable(f'"{inner}"')
