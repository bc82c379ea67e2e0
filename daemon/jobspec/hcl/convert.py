"""HCL's type conversions and equality, for plain Python values: None, bool, int, float, str, list, dict. Pure.

Source: HCL's syntax specification (type conversions), as Nomad's users know them: `count = "3"` works.
"""

from decimal import Context, Decimal, InvalidOperation
from typing import Any

from daemon.jobspec.body import kind_of

#: precision of the arithmetic. Results are converted to int, or to float if they are not whole.
DECIMALS = Context(prec=120)


class ConversionError(ValueError):
    """A value has the wrong type. The message says which type it has and which is needed."""


def is_number(value: Any) -> bool:
    """True for numbers, but not for booleans."""
    return isinstance(value, int | float) and not isinstance(value, bool)


def tidy(value: Decimal | float | int) -> int | float:
    """A whole number as int, any other as float."""
    if isinstance(value, int):
        return value
    if isinstance(value, Decimal):
        if not value.is_finite():
            raise ConversionError("the result is not a finite number")
        if value == value.to_integral_value(context=DECIMALS) and value.adjusted() < 100:
            return int(value)
        result = float(value)
        if result in (float("inf"), float("-inf")):
            raise ConversionError("the result is too large")
        return result
    return int(value) if value.is_integer() and abs(value) < 1e15 else value


def exact(value: int | float) -> Decimal:
    """A number as a Decimal, so that 0.1 + 0.2 is 0.3."""
    return DECIMALS.create_decimal(repr(value))


def to_text(value: Any) -> str:
    """Convert to a string.

    Raises: ConversionError for null, lists and objects.
    """
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(value)
    if isinstance(value, float):
        if value.is_integer() and abs(value) < 1e21:
            return str(int(value))
        return format(Decimal(repr(value)), "f")
    raise ConversionError(f"a string is needed, not {kind_of(value)}")


def to_number(value: Any) -> int | float:
    """Convert to a number. Strings are parsed.

    Raises: ConversionError.
    """
    if is_number(value):
        return tidy(value)
    if isinstance(value, str):
        try:
            return tidy(DECIMALS.create_decimal(value.strip()))
        except InvalidOperation, ConversionError:
            raise ConversionError(f"a number is needed, not the text {value!r}") from None
    raise ConversionError(f"a number is needed, not {kind_of(value)}")


def to_int(value: Any) -> int:
    """Convert to a whole number.

    Raises: ConversionError.
    """
    number = to_number(value)
    if isinstance(number, float):
        raise ConversionError(f"a whole number is needed, not {to_text(number)}")
    return number


def to_bool(value: Any) -> bool:
    """Convert to a boolean. The strings "true", "false", "1" and "0" are accepted.

    Raises: ConversionError.
    """
    if isinstance(value, bool):
        return value
    if isinstance(value, str) and value in ("true", "false", "1", "0"):
        return value in ("true", "1")
    shown = f"the text {value!r}" if isinstance(value, str) else kind_of(value)
    raise ConversionError(f"true or false is needed, not {shown}")


def to_list(value: Any) -> list[Any]:
    """Convert to a list.

    Raises: ConversionError.
    """
    if isinstance(value, list | tuple):
        return list(value)
    raise ConversionError(f"a list is needed, not {kind_of(value)}")


def to_map(value: Any) -> dict[str, Any]:
    """Convert to an object.

    Raises: ConversionError.
    """
    if isinstance(value, dict):
        return value
    raise ConversionError(f"an object is needed, not {kind_of(value)}")


def equal(left: Any, right: Any) -> bool:
    """HCL's `==`. Values of different types are not equal."""
    if isinstance(left, bool) or isinstance(right, bool):
        return isinstance(left, bool) and isinstance(right, bool) and left == right
    if is_number(left) and is_number(right):
        return bool(left == right)
    if isinstance(left, list | tuple) and isinstance(right, list | tuple):
        return len(left) == len(right) and all(map(equal, left, right))
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(equal(left[key], right[key]) for key in left)
    return type(left) is type(right) and bool(left == right)


def distinct(values: list[Any]) -> list[Any]:
    """The values without duplicates, in their order."""
    result: list[Any] = []
    seen: set[Any] = set()
    for value in values:
        if isinstance(value, str | int | float | bool | None):
            mark = (type(value) is bool, value if not isinstance(value, str) else ("s", value))
            if mark in seen:
                continue
            seen.add(mark)
            result.append(value)
        elif not any(equal(value, held) for held in result):
            result.append(value)
    return result
