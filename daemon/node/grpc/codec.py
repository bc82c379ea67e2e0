"""Encodes and decodes Protocol Buffers messages that are declared as structs. Pure.

Theory: a field is annotated with its number, as in `name: Annotated[str, 1] = ""`. The types are int, bool, str,
`tuple[T, ...]`, `dict[str, str]` and `Message | None`. Fields with their default value are not sent, but an empty inner
message is. Unknown fields are skipped. The declarations are not recursive, so they limit the depth; the client limits
the size.

Source: https://protobuf.dev/programming-guides/encoding/
"""

from collections.abc import Iterator
from functools import cache
from typing import Annotated, Any, NamedTuple, get_args, get_origin, get_type_hints

import msgspec

_VARINT, _FIXED_64, _DELIMITED, _FIXED_32 = 0, 1, 2, 5
_MASK = 2**64 - 1


class Message(msgspec.Struct, frozen=True, kw_only=True):
    """Base class of messages, and the message without fields."""


class _MapEntry(Message, frozen=True, kw_only=True):
    key: Annotated[str, 1] = ""
    value: Annotated[str, 2] = ""


class _Field(NamedTuple):
    name: str
    #: the type of one value.
    kind: type
    #: tuple, dict, or None for a single value.
    container: type | None


@cache
def _fields(kind: type) -> dict[int, _Field]:
    found = {}
    for name, hint in get_type_hints(kind, include_extras=True).items():
        if get_origin(hint) is Annotated:
            inner, number = get_args(hint)
            container = get_origin(inner) if get_origin(inner) in (tuple, dict) else None
            one = _MapEntry if container is dict else next(iter(get_args(inner)), inner)
            found[number] = _Field(name, one, container)
    return found


def encode(message: Message) -> bytes:
    parts = []
    for number, field in _fields(type(message)).items():
        value = getattr(message, field.name)
        if field.container is dict:
            values = [_MapEntry(key=key, value=each) for key, each in value.items()]
        else:
            values = value if field.container else [value] if value else []
        for each in values:
            if isinstance(each, int):
                parts += [_varint(number << 3 | _VARINT), _varint(each & _MASK)]
            else:
                data = encode(each) if isinstance(each, Message) else str(each).encode()
                parts += [_varint(number << 3 | _DELIMITED), _varint(len(data)), data]
    return b"".join(parts)


def _varint(number: int) -> bytes:
    data = bytearray()
    while number > 0x7F:
        data.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*data, number])


def decode[M: Message](data: bytes, kind: type[M]) -> M:
    """The message in these bytes. Raises: ValueError."""
    fields = _fields(kind)
    found: dict[_Field, list[Any]] = {}
    for number, raw in _records(data):
        if field := fields.get(number):
            found.setdefault(field, []).extend(_values(field, raw))
    given: dict[str, Any] = {}
    for field, values in found.items():
        if field.container is dict:
            given[field.name] = {each.key: each.value for each in values}
        else:
            given[field.name] = tuple(values) if field.container else values[-1]
    return kind(**given)


def _values(field: _Field, raw: int | bytes) -> Iterator[Any]:
    is_number = field.kind in (int, bool)
    if is_number and isinstance(raw, int):
        yield field.kind(raw - 2**64 if raw >> 63 else raw)
    elif isinstance(raw, int) or (is_number and not field.container):
        raise ValueError(f"the field {field.name} has the wrong type")
    elif is_number:
        at = 0  # a packed list
        while at < len(raw):
            number, at = _read_varint(raw, at)
            yield from _values(field, number)
    else:
        yield decode(raw, field.kind) if issubclass(field.kind, Message) else raw.decode()


def _records(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    at = 0
    while at < len(data):
        tag, at = _read_varint(data, at)
        wire_type = tag & 7
        if wire_type in (_VARINT, _DELIMITED):
            number, at = _read_varint(data, at)
        elif wire_type in (_FIXED_32, _FIXED_64):
            number = 4 if wire_type == _FIXED_32 else 8
        else:
            raise ValueError(f"the wire type {wire_type} is not supported")
        if wire_type == _VARINT:
            yield tag >> 3, number
            continue
        if at + number > len(data):
            raise ValueError("the message is truncated")
        yield tag >> 3, data[at : at + number]
        at += number


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    number = 0
    for count, byte in enumerate(data[at : at + 10]):
        number |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return number & _MASK, at + count + 1
    raise ValueError("a number is truncated or too long")
