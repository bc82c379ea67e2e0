"""Reads the objects of Nomad's JSON into structs, as leniently as Go does. Pure.

Theory: keys match in any case, and `null` means that a key is missing. An unknown key may come from a newer client, so
it is a warning. A key that Nomad honours and encamp does not is an error, unless it has its neutral value.
"""

import re
from datetime import datetime, timedelta
from functools import cache
from typing import Any

import msgspec
from msgspec import inspect

from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput
from daemon.nomad_json.shapes import shape_of
from daemon.nomad_json.write import EPOCH, ZERO_TIME, keys_of
from plugins.durations import parse_duration

#: the deepest nesting of objects and lists in a request.
DEPTH_MAX = 64
_WARNINGS_MAX = 20
_FRACTION = re.compile(r"\.(\d+)")


def read_json(text: bytes) -> Any:
    """The value of a JSON text. Raises: InvalidInput."""
    try:
        value = msgspec.json.decode(text)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise InvalidInput(f"the body is not valid JSON: {error}") from None
    level = [value]
    for _ in range(DEPTH_MAX + 1):
        inner = (
            each.values() if type(each) is dict else each for each in level if type(each) in (dict, list)
        )
        level = [member for each in inner for member in each]
        if any(type(each) is int and not -(2**63) <= each < 2**63 for each in level):
            raise InvalidInput("the body has a number that does not fit into 64 bits")
        if not level:
            return value
    raise InvalidInput(f"the body is nested more than {DEPTH_MAX} deep")


def from_nomad[T](value: Any, kind: type[T], warnings: list[str], at: str = "") -> T:
    """A value of any type that msgspec knows. `at`: its place, for messages. Raises: InvalidInput."""
    key: Any = kind
    try:
        return msgspec.convert(_to_wire(value, _type_info(key), warnings, at), kind)
    except msgspec.ValidationError as error:
        raise InvalidInput(f"cannot read {at or 'the request'}: {error}") from None


def member(value: Any, key: str) -> Any:
    """The member of an object with this key in any case; None if there is none, or if the value is no object."""
    if not isinstance(value, dict):
        return None
    lower = key.lower()
    return (
        value[key] if key in value else next((value[name] for name in value if name.lower() == lower), None)
    )


def time_ns(text: str) -> int:
    """A time in RFC 3339 as nanoseconds since 1970; 0 for Go's zero time. Raises: ValueError."""
    if text == ZERO_TIME:
        return 0
    fraction = _FRACTION.search(text)
    moment = datetime.fromisoformat(_FRACTION.sub("", text))
    if moment.tzinfo is None or not 1970 <= moment.year < 2262:
        raise ValueError("a time between 1970 and 2261 with its zone is expected")
    return (moment - EPOCH) // timedelta(seconds=1) * NS_PER_S + int(
        (fraction[1] if fraction else "")[:9].ljust(9, "0")
    )


@cache
def _type_info(kind: Any) -> inspect.Type:
    return inspect.type_info(kind)


def _to_wire(value: Any, kind: inspect.Type, warnings: list[str], at: str) -> Any:
    """The value with the keys and units of the wire. What has the wrong type is left for msgspec to refuse."""
    match kind:
        case inspect.UnionType(types=types):
            first = next(each for each in types if not isinstance(each, inspect.NoneType))
            return _to_wire(value, first, warnings, at)
        case inspect.StructType() if isinstance(value, dict):
            return _struct(value, kind, warnings, at)
        case inspect.CollectionType(item_type=item) if isinstance(value, list):
            return [_to_wire(each, item, warnings, f"{at}[{number}]") for number, each in enumerate(value)]
        case inspect.DictType(value_type=item) if isinstance(value, dict):
            return {key: _to_wire(each, item, warnings, f"{at}.{key}") for key, each in value.items()}
    return value


def _struct(value: dict[str, Any], kind: inspect.StructType, warnings: list[str], at: str) -> dict[str, Any]:
    form, keys = shape_of(kind.cls), keys_of(kind.cls)
    fields = {keys[each.name].lower(): each for each in kind.fields if each.name in keys}
    neutral = {key.lower(): each for key, each in form.constants.items()}
    found = {}
    for key, each in value.items():
        place, field = f"{at}.{key[:64]}".lstrip("."), fields.get(key.lower())
        if each is None or (field is None and key.lower() in map(str.lower, form.ignored)):
            continue
        if field is not None:
            is_text = isinstance(each, str) and field.name.endswith("_ns")
            each = _nanoseconds(each, field.name in form.times, place) if is_text else each
            found[field.encode_name] = _to_wire(each, field.type, warnings, place)
        elif key.lower() in neutral:
            if _is_set(each) and each != neutral[key.lower()]:
                raise InvalidInput(f"encamp does not support {place}; leave it out")
        elif _is_set(each) and len(warnings) < _WARNINGS_MAX:
            warnings.append(f"the unknown field {place} was ignored")
    return found


def _nanoseconds(text: str, is_time: bool, place: str) -> int:
    try:
        return (time_ns(text) if is_time else parse_duration(text)) if text else 0
    except ValueError as error:
        raise InvalidInput(f"cannot read {place}: {error}") from None


def _is_set(value: Any) -> bool:
    """Go writes every field of a struct, so an object without a set member says nothing."""
    return any(map(_is_set, value.values())) if isinstance(value, dict) else bool(value)
