"""Turns structs into the objects of Nomad's JSON. Pure."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

import msgspec

from daemon.model.base import NS_PER_S
from daemon.nomad_json.shapes import Shape, shape_of
from plugins.durations import format_duration

#: Go's zero time, for keys that clients read as a time that cannot be `null`.
ZERO_TIME = "0001-01-01T00:00:00Z"
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SCALARS = frozenset({str, int, bool, float, type(None), msgspec.Raw})


def to_nomad(value: Any) -> Any:
    """Dicts, lists and scalars, for a struct or for any container of structs."""
    kind: Any = type(value)
    if kind in _SCALARS:
        return value
    if kind is tuple or kind is list:
        return [each if type(each) in _SCALARS else to_nomad(each) for each in value]
    if kind is dict:
        return {key: each if type(each) in _SCALARS else to_nomad(each) for key, each in value.items()}
    return _writer(kind)(value) if isinstance(value, msgspec.Struct) else value


def time_text(time_ns: int | None) -> str | None:
    """A time in RFC 3339; None for 0."""
    if not time_ns:
        return None
    seconds, rest = divmod(time_ns, NS_PER_S)
    fraction = f".{rest:09d}".rstrip("0") if rest else ""
    return f"{EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}{fraction}Z"


def keys_of(kind: type[msgspec.Struct]) -> dict[str, str]:
    """Field -> key, for the fields that are in the JSON."""
    form = shape_of(kind)
    pairs = zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True)
    return {name: form.keys.get(name, key) for name, key in pairs if name not in form.hidden}


def _conversion(form: Shape, name: str) -> Callable[[Any], Any] | None:
    if name in form.times:
        return time_text
    if name in form.durations:
        return format_duration
    if name in form.null_if_unset:
        return lambda value: to_nomad(value) or None
    return to_nomad if name in form.never_null else None


@cache
def _writer(kind: type[msgspec.Struct]) -> Callable[[Any], dict[str, Any]]:
    form, keys = shape_of(kind), keys_of(kind)
    order = [keys.get(name, "") for name in kind.__struct_fields__]
    # most fields need no conversion, and a look at each of them would double the time
    nested = [
        keys[each.name]
        for each in msgspec.structs.fields(kind)
        if each.name in keys and each.type not in (str, int, bool, float)
    ]
    special = [(key, name, convert) for name, key in keys.items() if (convert := _conversion(form, name))]
    constants, finish, omit_empty, values = (
        form.constants,
        form.finish,
        form.omit_empty,
        msgspec.structs.astuple,
    )

    # a constant replaces a field with the same key
    order = ["" if key in constants else key for key in order]
    nested = [key for key in nested if key not in constants]
    # copying a dict is faster than growing one
    template = dict.fromkeys(order) | dict(constants)

    def write(value: Any) -> dict[str, Any]:
        found = template.copy()
        found.update(zip(order, values(value)))  # noqa: B905 - strict would take a tenth of the time
        found.pop("", None)
        for key in nested:
            each = found[key]
            if type(each) not in _SCALARS:
                found[key] = to_nomad(each) if each != () and each != {} else None
        for key, name, convert in special:
            found[key] = convert(getattr(value, name))
        if finish is not None:
            finish(value, found)
        if omit_empty:
            return {key: each for key, each in found.items() if each or key in constants}
        return found

    return write
