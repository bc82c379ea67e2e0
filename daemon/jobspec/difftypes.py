"""The structs of a JobDiff, with Nomad's names on the wire. Pure.

`type` is Added, Deleted, Edited or None.
"""

from daemon.model.base import Wire


class Diff(Wire, frozen=True, kw_only=True, omit_defaults=False):
    """Base of these structs. Every field is written, because users' programs read them."""


class FieldDiff(Diff, frozen=True, kw_only=True):
    """One scalar. Durations are nanoseconds, as digits."""

    type: str
    name: str
    old: str
    new: str
    annotations: tuple[str, ...] = ()


class ObjectDiff(Diff, frozen=True, kw_only=True):
    """An inner object."""

    type: str
    name: str
    fields: tuple[FieldDiff, ...] = ()
    objects: tuple[ObjectDiff, ...] = ()


class TaskDiff(Diff, frozen=True, kw_only=True):
    """One task."""

    type: str
    name: str
    fields: tuple[FieldDiff, ...] = ()
    objects: tuple[ObjectDiff, ...] = ()
    annotations: tuple[str, ...] = ()


class TaskGroupDiff(Diff, frozen=True, kw_only=True):
    """One group. `updates`: what the scheduler would do -> number of allocations."""

    type: str
    name: str
    fields: tuple[FieldDiff, ...] = ()
    objects: tuple[ObjectDiff, ...] = ()
    tasks: tuple[TaskDiff, ...] = ()
    updates: dict[str, int] = {}


class JobDiff(Diff, frozen=True, kw_only=True):
    """A whole job."""

    type: str
    id: str
    fields: tuple[FieldDiff, ...] = ()
    objects: tuple[ObjectDiff, ...] = ()
    task_groups: tuple[TaskGroupDiff, ...] = ()
