"""Functions about numbers. Whole numbers have 64 bits; with a float, the result is a float."""

import math
import re
from typing import Any

from daemon.template.calls import Functions
from daemon.template.values import Int64, Loop, Uint64, is_integer, type_name

_FLOAT = re.compile(r"[+-]?(?:(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?|inf(?:inity)?|nan)", re.IGNORECASE)


def wrapped(value: int) -> Int64:
    """As 64 bits hold it."""
    return Int64((value + 2**63) % 2**64 - 2**63)


def parse_int(text: str) -> Int64:
    if text and not re.fullmatch(r"[+-]?[0-9]+", text):
        raise ValueError(f"{text!r} is no whole number")
    value = int(text or 0)
    if wrapped(value) != value:
        raise ValueError(f"{text} is too large")
    return Int64(value)


def parse_uint(text: str) -> Uint64:
    if text and not re.fullmatch(r"[0-9]+", text):
        raise ValueError(f"{text!r} is no whole number from 0")
    value = int(text or 0)
    if value >= 2**64:
        raise ValueError(f"{text} is too large")
    return Uint64(value)


def parse_float(text: str) -> float:
    if text and not _FLOAT.fullmatch(text):
        raise ValueError(f"{text!r} is no number")
    return float(text or 0)


def _numbers(*values: Any) -> bool:
    """Whether all are whole. Raises: ValueError, when one is no number."""
    for value in values:
        if not is_integer(value) and not isinstance(value, float):
            advice = ": use parseInt" if isinstance(value, str) else ""
            raise ValueError(f"{type_name(value)} is no number{advice}")
    return all(map(is_integer, values))


def add(second: Any, first: Any) -> Any:
    return wrapped(first + second) if _numbers(first, second) else float(first + second)


def subtract(second: Any, first: Any) -> Any:
    return wrapped(first - second) if _numbers(first, second) else float(first - second)


def multiply(second: Any, first: Any) -> Any:
    return wrapped(first * second) if _numbers(first, second) else float(first * second)


def quotient(first: int, second: int) -> int:
    """Rounded toward zero."""
    return abs(first) // abs(second) * (-1 if (first < 0) != (second < 0) else 1)


def divide(second: Any, first: Any) -> Any:
    if _numbers(first, second):
        if not second:
            raise ValueError("nothing can be divided by 0")
        return wrapped(quotient(first, second))
    if not second:
        return math.copysign(math.inf, first) if first else math.nan
    return first / second


def modulo(second: Any, first: Any) -> Any:
    if not _numbers(first, second):
        raise ValueError("only whole numbers have a remainder")
    if not second:
        raise ValueError("nothing can be divided by 0")
    return wrapped(first - quotient(first, second) * second)


def minimum(second: Any, first: Any) -> Any:
    _numbers(first, second)
    return min(first, second)


def maximum(second: Any, first: Any) -> Any:
    _numbers(first, second)
    return max(first, second)


def loop(*bounds: Any) -> Loop:
    """The numbers up to a bound, or between two."""
    if len(bounds) not in (1, 2):
        raise ValueError(f"loop takes 1 or 2 numbers, not {len(bounds)}")
    found = []
    for bound in bounds:
        if not is_integer(bound) and not isinstance(bound, str):
            raise ValueError(f"a whole number is needed, not {type_name(bound)}")
        found.append(parse_int(bound) if isinstance(bound, str) else bound)
    return Loop(range(*found))


FUNCTIONS: Functions = {
    "parseInt": parse_int, "parseUint": parse_uint, "parseFloat": parse_float, "add": add,
    "subtract": subtract, "multiply": multiply, "divide": divide, "modulo": modulo, "minimum": minimum,
    "maximum": maximum, "loop": loop,
}  # fmt: skip
