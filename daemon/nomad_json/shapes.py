"""How the JSON of a struct differs from its form on the wire. Pure.

Theory: structs already have Nomad's field names, so a struct without a shape is written field by field, with `null`
for an empty list or map, as Go does. A shape lists only the exceptions. Writing, reading and the OpenAPI description
all follow the same shape.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from typing import Any

#: the modules of this package that declare shapes.
_SUBJECTS = (
    "acl",
    "allocs",
    "connect",
    "jobs",
    "nodes",
    "operator",
    "scopes",
    "search",
    "services",
    "task_events",
    "tasks",
    "variables",
    "volumes",
)


@dataclass(frozen=True)
class Shape:
    """The exceptions of one struct. Fields have their Python names; keys are those of the JSON."""

    #: field -> its key.
    keys: Mapping[str, str] = field(default_factory=dict)
    #: fields that are neither written nor read.
    hidden: tuple[str, ...] = ()
    #: fields in nanoseconds since 1970 that are RFC 3339 text; 0 is `null`.
    times: tuple[str, ...] = ()
    #: fields in nanoseconds that are written as text, such as "1m0s". Any duration may be text in a request.
    durations: tuple[str, ...] = ()
    #: fields that are `[]` or `{}` when they are empty.
    never_null: tuple[str, ...] = ()
    #: fields that are `null` when they are 0, "" or false.
    null_if_unset: tuple[str, ...] = ()
    #: fields are left out when their value is empty, 0 or false.
    omit_empty: bool = False
    #: keys of Nomad for which encamp has no field, with their neutral values. Another value in a request is refused.
    constants: Mapping[str, Any] = field(default_factory=dict)
    #: keys that a request may have, and that mean nothing there.
    ignored: tuple[str, ...] = ()
    #: changes the written object; it gets the struct and the object.
    finish: Callable[[Any, dict[str, Any]], None] | None = None


PLAIN = Shape()
SHAPES: dict[type, Shape] = {}


def shape(kind: type, **exceptions: Any) -> None:
    """Declare the shape of a struct; see `Shape`."""
    if kind in SHAPES:
        raise ValueError(f"{kind.__name__} has a shape already")
    SHAPES[kind] = Shape(**exceptions)


def nulls(keys: str) -> dict[str, None]:
    """Keys, separated by spaces, that are `null`."""
    return dict.fromkeys(keys.split())


@cache
def shape_of(kind: type) -> Shape:
    """The shape of a struct."""
    for subject in _SUBJECTS:
        import_module(f"{__package__}.{subject}")
    return SHAPES.get(kind, PLAIN)
