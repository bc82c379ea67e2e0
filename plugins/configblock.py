"""Converts a block of a job or agent file from plain maps and lists into a typed struct.

Theory: all errors are reported at once. The reader of job files does not know the keys of a driver. So `port_map { db =
6379 }` arrives as a map, or as a list with one map if the block may be repeated. The types of the struct decide. A
field for a struct or a map accepts both forms, and several maps for one field are merged. A field for a list of structs
also accepts a single block. Scalars are converted as in the configuration language: "8080" becomes a number for a
number field, and 1 becomes "1" for a string field. `Literal`, enums and the limits of `msgspec.Meta` on numbers and
strings are checked. Other rules on values belong to the struct: its method `problems()`
returns (path, message), and runs when all types are right. The class attribute `unsupported_keys` (key -> reason)
explains keys that are known but not supported.

With `lenient=True` (for a job at submission, before interpolation), a string with `${` is accepted for any scalar.
Rules must accept such strings too.
Pure.

Not here: positions in files. The reader of the file finds them by the path.
"""

import functools
import operator
import re
from collections.abc import Callable
from typing import Any, Final
lazy import difflib

import msgspec
from msgspec import inspect

lazy from plugins.common import ConfigError, DriverError

Problems = list[tuple[str, str]]

MAX_DEPTH: Final = 32
_BOOLS: Final = {"true": True, "1": True, "false": False, "0": False}
#: a limit of `msgspec.Meta` -> whether a value keeps it, and its words.
_BOUNDS: Final[dict[str, tuple[Callable[[Any, Any], object], str]]] = {
    "ge": (operator.ge, "at least {}"),
    "gt": (operator.gt, "more than {}"),
    "le": (operator.le, "at most {}"),
    "lt": (operator.lt, "less than {}"),
    "multiple_of": (lambda value, step: value % step == 0, "a multiple of {}"),
    "min_length": (lambda value, length: len(value) >= length, "at least {} characters"),
    "max_length": (lambda value, length: len(value) <= length, "at most {} characters"),
    "pattern": (lambda value, pattern: re.search(pattern, value), "a string that matches {}"),
}


class _Wrong:
    """Stands for a value that could not be read. Its problem is recorded."""


_WRONG: Final = _Wrong()


def is_interpolated(value: object) -> bool:
    """True for a string with `${...}`, whose value is known only on the node."""
    return isinstance(value, str) and "${" in value


def decode[StructT: msgspec.Struct](kind: type[StructT], block: Any) -> StructT:
    """Convert a block into its struct. Raises ConfigError with all problems."""
    reader = _Reader(lenient=False)
    value = reader.read(_type_info(kind), block, "", 0)
    if reader.problems:
        raise ConfigError(reader.problems)
    assert isinstance(value, kind)
    return value


def decode_task[StructT: msgspec.Struct](kind: type[StructT], block: Any) -> StructT:
    """Like `decode`, for the start of a task. Raises DriverError."""
    try:
        return decode(kind, block)
    except ConfigError as error:
        raise DriverError(f"task config: {error}") from error


def check(kind: type[msgspec.Struct], block: Any) -> Problems:
    """All problems in a block that may still contain `${...}`; empty when there are none."""
    return check_type(_type_info(kind), block)


def check_type(kind: inspect.Type, block: Any) -> Problems:
    """Like `check`, with a type that came from elsewhere, e.g. from a plugin's schema."""
    reader = _Reader(lenient=True)
    reader.read(kind, block, "", 0)
    return reader.problems


@functools.lru_cache(maxsize=256)
def _type_info(kind: type[msgspec.Struct]) -> inspect.Type:
    return inspect.type_info(kind)


def _join(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key


def _shape(value: Any) -> str:
    """The type of a value, in the terms of a job file."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "a bool"
    if isinstance(value, (int, float)):
        return "a number"
    if isinstance(value, str):
        return "a string"
    return "a list" if isinstance(value, (list, tuple)) else "a block"


class _Reader:
    """Reads one block, and collects `problems`."""

    def __init__(self, *, lenient: bool) -> None:
        self.lenient = lenient
        self.problems: Problems = []

    def wrong(self, path: str, why: str) -> _Wrong:
        """Record a problem."""
        self.problems.append((path, why))
        return _WRONG

    def read(self, kind: inspect.Type, value: Any, path: str, depth: int) -> Any:
        """Convert one value to a type, or record why this is not possible."""
        if depth > MAX_DEPTH:
            return self.wrong(path, f"nested deeper than {MAX_DEPTH} levels")
        if isinstance(kind, inspect.Metadata):
            return self.read(kind.type, value, path, depth)
        if isinstance(kind, inspect.UnionType):
            return self._union(kind, value, path, depth)
        if isinstance(kind, inspect.StructType):
            return self._struct(kind, value, path, depth)
        if isinstance(kind, inspect.DictType):
            return self._map(kind, value, path, depth)
        if isinstance(kind, (inspect.ListType, inspect.VarTupleType)):
            return self._list(kind, value, path, depth)
        if isinstance(kind, inspect.AnyType):
            return value
        if isinstance(kind, (inspect.LiteralType, inspect.EnumType)):
            return self._choice(kind, value, path)
        found = self._scalar(kind, value, path)
        if isinstance(found, _Wrong) or (self.lenient and is_interpolated(value)):
            return found
        why = _out_of_bounds(kind, found)
        return self.wrong(path, f"expected {why}, found {_shown(value)}") if why else found

    def _choice(self, kind: inspect.LiteralType | inspect.EnumType, value: Any, path: str) -> Any:
        known = choices(kind)
        if self.lenient and is_interpolated(value):
            return value
        for choice in known:
            if isinstance(value, (str, int, float)) and self._text(value, path) == self._text(choice, path):
                return kind.cls(choice) if isinstance(kind, inspect.EnumType) else choice
        return self.wrong(path, f"expected one of {', '.join(map(repr, known))}, found {_shown(value)}")

    def _union(self, kind: inspect.UnionType, value: Any, path: str, depth: int) -> Any:
        """For optional fields: null stays null, and any other value is converted to the other type."""
        if value is None and any(isinstance(member, inspect.NoneType) for member in kind.types):
            return None
        others = [member for member in kind.types if not isinstance(member, inspect.NoneType)]
        mark = len(self.problems)
        for member in others:
            found = self.read(member, value, path, depth + 1)
            if len(self.problems) == mark:
                return found
            if member is not others[-1]:
                del self.problems[mark:]
        return _WRONG

    def _struct(self, kind: inspect.StructType, value: Any, path: str, depth: int) -> Any:
        if isinstance(value, (list, tuple)):
            if len(value) > 1:
                return self.wrong(path, f"given {len(value)} times; it is allowed only once")
            value = value[0] if value else {}
        if not isinstance(value, dict):
            return self.wrong(path, f"expected a block, found {_shape(value)}")
        mark = len(self.problems)
        fields = {field.encode_name: field for field in kind.fields}
        values: dict[str, Any] = {}
        for key, item in value.items():
            field = fields.get(key)
            if field is None:
                self._unknown(kind, key, path)
                continue
            found = self.read(field.type, item, _join(path, key), depth + 1)
            if isinstance(found, _Wrong):
                continue
            if self.lenient and is_interpolated(item) and not isinstance(found, str):
                if field.required:
                    values[field.name] = found
                continue  # use the default: only the node will know the value
            values[field.name] = found
        for field in kind.fields:
            if field.required and field.encode_name not in value:
                self.wrong(_join(path, field.encode_name), "is required and missing")
        if len(self.problems) > mark:
            return _WRONG
        try:
            made = kind.cls(**values)
        except (ValueError, TypeError) as error:  # how `__post_init__` refuses values in msgspec
            return self.wrong(path, str(error))
        rules: Callable[[], Problems] | None = getattr(made, "problems", None)
        for inner, why in rules() if rules is not None else ():
            self.wrong(_join(path, inner) if inner else path, why)
        return made if len(self.problems) == mark else _WRONG

    def _unknown(self, kind: inspect.StructType, key: str, path: str) -> None:
        """Report a key that the struct does not have."""
        unsupported: dict[str, str] = getattr(kind.cls, "unsupported_keys", {})
        if key in unsupported:
            self.wrong(_join(path, key), f"is not supported: {unsupported[key]}")
            return
        names = sorted(field.encode_name for field in kind.fields)
        close = difflib.get_close_matches(str(key), names, n=1)
        hint = f"did you mean {close[0]!r}?" if close else f"known keys: {', '.join(names)}"
        self.wrong(_join(path, str(key)), f"unknown key; {hint}")

    def _map(self, kind: inspect.DictType, value: Any, path: str, depth: int) -> Any:
        blocks = value if isinstance(value, (list, tuple)) else [value]
        merged: dict[str, Any] = {}
        for block in blocks:
            if not isinstance(block, dict):
                return self.wrong(path, f"expected a map, found {_shape(block)}")
            for key, item in block.items():
                found = self.read(kind.value_type, item, _join(path, str(key)), depth + 1)
                if not isinstance(found, _Wrong):
                    merged[str(key)] = found
        return merged

    def _list(self, kind: inspect.ListType | inspect.VarTupleType, value: Any, path: str, depth: int) -> Any:
        if isinstance(value, dict) and isinstance(kind.item_type, inspect.StructType):
            value = [value]
        if not isinstance(value, (list, tuple)):
            if self.lenient and is_interpolated(value):
                return []
            return self.wrong(path, f"expected a list, found {_shape(value)}")
        items = [
            self.read(kind.item_type, item, f"{path}[{index}]", depth + 1) for index, item in enumerate(value)
        ]
        kept = [item for item in items if not isinstance(item, _Wrong)]
        return tuple(kept) if isinstance(kind, inspect.VarTupleType) else kept

    def _scalar(self, kind: inspect.Type, value: Any, path: str) -> Any:
        if isinstance(kind, inspect.StrType):
            return self._text(value, path)
        if isinstance(kind, inspect.BoolType):
            if isinstance(value, bool):
                return value
            if self.lenient and is_interpolated(value):
                return False
            if isinstance(value, (str, int)) and str(value).lower() in _BOOLS:
                return _BOOLS[str(value).lower()]
            return self.wrong(path, f"expected true or false, found {_shown(value)}")
        if isinstance(kind, (inspect.IntType, inspect.FloatType)):
            return self._number(kind, value, path)
        return self.wrong(path, f"has a type that configuration blocks cannot have: {type(kind).__name__}")

    def _text(self, value: Any, path: str) -> Any:
        if isinstance(value, str):
            return value
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, int):
            return str(value)
        if isinstance(value, float):
            return str(int(value)) if value.is_integer() else repr(value)
        return self.wrong(path, f"expected a string, found {_shape(value)}")

    def _number(self, kind: inspect.IntType | inspect.FloatType, value: Any, path: str) -> Any:
        whole = isinstance(kind, inspect.IntType)
        name = "whole number" if whole else "number"
        if self.lenient and is_interpolated(value):
            return 0
        if isinstance(value, bool) or not isinstance(value, (int, float, str)):
            return self.wrong(path, f"expected a {name}, found {_shown(value)}")
        try:
            number = float(value)
            if whole:
                number = int(value)
                if isinstance(value, float) and not value.is_integer():
                    raise ValueError
        except ValueError, OverflowError:
            return self.wrong(path, f"expected a {name}, found {_shown(value)}")
        if not -(2**63) <= number < 2**63:
            return self.wrong(path, f"expected a {name} of 64 bits, found {_shown(value)}")
        return number


def choices(kind: inspect.LiteralType | inspect.EnumType) -> tuple[Any, ...]:
    """The values that a `Literal` or an enum allows."""
    values = kind.values if isinstance(kind, inspect.LiteralType) else [each.value for each in kind.cls]
    return tuple(each for each in values if each is not None)


def bounds(kind: inspect.Type) -> dict[str, Any]:
    """The limits that `msgspec.Meta` gives a number or a string."""
    is_scalar = isinstance(kind, (inspect.IntType, inspect.FloatType, inspect.StrType))
    return {name: limit for name in _BOUNDS if is_scalar and (limit := getattr(kind, name, None)) is not None}


def _out_of_bounds(kind: inspect.Type, value: Any) -> str:
    """What was expected instead of a value; "" when it is within its limits."""
    for name, limit in bounds(kind).items():
        holds, words = _BOUNDS[name]
        if not holds(value, limit):
            return words.format(limit)
    return ""


def _shown(value: Any) -> str:
    """A scalar as the user wrote it; for anything else, its type."""
    return repr(value)[:80] if isinstance(value, (str, int, float)) else _shape(value)
