"""Feature levels: which parts of a value an older version of encamp cannot read or would ignore. Pure.

Theory: during an upgrade, servers and nodes of two versions work together. The level of the cluster is that of its
oldest server; the level of a node is that of its agent. A struct lists in `newer` the fields that were added later,
with the level of the version that added them. So a server can compare a value with what the receiver understands before
it writes, sends or places it. Only fields that are set count: a field with its default value is not written (base.py).
What every agent of OLDEST_LEVEL understands has no mark.
"""

from collections.abc import Callable, Iterator
from functools import cache
from operator import attrgetter
from typing import Any, NamedTuple, get_args

import msgspec

from daemon.model.base import Wire

#: the level of this version. It increases with every change in the form or the meaning of what is stored or sent.
LEVEL = 7
#: the level and the version of the oldest agents that may join a cluster of this version, or stay in it.
OLDEST_LEVEL = 6
OLDEST_VERSION = "0.6"
#: what to do about an agent that is older.
TOO_OLD_ADVICE = f"upgrade through version {OLDEST_VERSION}, or stop all agents and upgrade them together"
#: attribute of a node with the level of its agent; a node without it has level 1.
ATTRIBUTE = "encamp.feature_level"


def too_old(agent: str, version: str) -> str:
    """Why an agent below OLDEST_LEVEL is refused, and the remedy."""
    return f"{agent} has version {version or 'unknown'} of encamp, which is too old: {TOO_OLD_ADVICE}"


class Newer(NamedTuple):
    """The newest field that a value uses."""

    level: int
    #: path of the field, e.g. "task_groups.web.tasks.server.identity"; "" when every version understands the value.
    place: str


#: for a value that every version understands.
OLDEST = Newer(1, "")


class _Way(NamedTuple):
    """A field that is newer than its struct, or that may contain such a field."""

    name: str
    #: the level that added it; 0: it is as old as the struct.
    level: int
    default: Any
    #: a newer field can be reached through it.
    leads: bool


_Reader = Callable[[Any], tuple[Any, ...]]
_SEQUENCES = (tuple, list)


def newest(value: Wire, besides: str = "") -> Newer:
    """The level that is needed to understand the whole value, and the field that requires it. `besides`: a field to
    ignore."""
    # nearly every value uses no newer field, and this runs for each evaluation
    return max(_found(value, "", besides)) if newest_level(value, besides) > 1 else OLDEST


def newest_level(value: Wire, besides: str = "") -> int:
    """The level of `newest` alone, which is several times cheaper than finding the field."""
    level = 1
    pending: list[Any] = [value]
    for each in pending:
        if isinstance(each, msgspec.Struct):
            newer, read_newer, defaults, read_inner = _readers(type(each), besides if each is value else "")
            if (values := read_newer(each)) != defaults:
                used = (way.level for way, one in zip(newer, values, strict=True) if one != way.default)
                level = max(level, *used)
                if level == LEVEL:
                    break
            pending += filter(None, read_inner(each))
        elif isinstance(each, dict):
            pending += each.values()
        elif isinstance(each, _SEQUENCES):
            pending += each
    return level


@cache
def _readers(kind: type, besides: str) -> tuple[list[_Way], _Reader, tuple[Any, ...], _Reader]:
    """The newer fields, a reader of them, their defaults, and a reader of the fields that may contain newer ones."""
    ways = [way for way in _ways(kind) if way.name != besides]
    newer, inner = [way for way in ways if way.level], [way for way in ways if way.leads]
    return newer, _reader(newer), tuple(way.default for way in newer), _reader(inner)


def _reader(ways: list[_Way]) -> _Reader:
    if len(ways) > 1:
        return attrgetter(*(way.name for way in ways))
    return (lambda value: (getattr(value, ways[0].name),)) if ways else (lambda value: ())


def _found(value: Any, place: str, besides: str = "") -> Iterator[Newer]:
    if isinstance(value, msgspec.Struct):
        name = getattr(value, "name", None) or getattr(value, "label", None)
        here = f"{place}{name}." if isinstance(name, str) and place else place
        for way in _ways(type(value)):
            if way.name == besides:
                continue
            inner = getattr(value, way.name)
            if way.level and inner != way.default:
                yield Newer(way.level, here + way.name)
            yield from _found(inner, f"{here}{way.name}.")
    elif isinstance(value, tuple | list):
        for each in value:
            yield from _found(each, place)
    elif isinstance(value, dict):
        for key, each in value.items():
            yield from _found(each, f"{place}{key}.")


def _newer_of(kind: type) -> dict[str, int]:
    found: dict[str, int] = getattr(kind, "newer", {})
    return found


_fields = cache(msgspec.structs.fields)


@cache
def _ways(kind: type) -> tuple[_Way, ...]:
    """The fields that are newer or contain newer ones. Most structs have none, so that they need no search."""
    newer = _newer_of(kind)
    ways = (
        _Way(field.name, newer.get(field.name, 0), _default(field), _leads(field.type, {kind}))
        for field in _fields(kind)
    )
    return tuple(way for way in ways if way.level or way.leads)


def _default(field: msgspec.structs.FieldInfo) -> Any:
    return field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()


def _leads(annotation: Any, seen: set[type]) -> bool:
    """Whether a newer field can be reached from this type."""
    if not (isinstance(annotation, type) and issubclass(annotation, msgspec.Struct)):
        return any(_leads(each, seen) for each in get_args(annotation))
    if annotation in seen:
        return False
    seen.add(annotation)
    return bool(_newer_of(annotation)) or any(_leads(field.type, seen) for field in _fields(annotation))
