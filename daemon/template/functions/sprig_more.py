"""The other functions of the library sprig: numbers, defaults, types, JSON, versions and URLs."""

import math
import re
from collections.abc import Callable
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import reduce
from typing import Any
from urllib.parse import urlsplit, urlunsplit

from daemon.template.calls import Functions
from daemon.template.functions import json_text
from daemon.template.functions.numbers import quotient, wrapped
from daemon.template.functions.versions import compare, version
from daemon.template.show import plain
from daemon.template.values import Int64, Object, always, as_text, kind_name, truth, type_name

#: sprig calculates with decimal numbers, so that 0.1 + 0.2 is 0.3, and rounds a quotient to 16 places.
_DECIMAL = Context(prec=700, rounding=ROUND_HALF_UP)
_QUOTIENT_STEP = Decimal("1e-16")


def _whole(value: Any) -> int:
    """Anything as a whole number; what is none is 0. A text may begin with 0x or 0."""
    value = as_text(value)
    if isinstance(value, str):
        digits = value.strip()
        octal = re.fullmatch(r"([+-]?)0([0-7]+)", digits)
        try:
            return int(octal[1] + octal[2], 8) if octal else int(digits, 0)
        except ValueError:
            return int(_float(value)) if math.isfinite(_float(value)) else 0
    if isinstance(value, float) and not math.isfinite(value):
        return 0
    return int(value) if isinstance(value, int | float) else 0


def _float(value: Any) -> float:
    value = as_text(value)
    try:
        return float(value) if isinstance(value, str | int | float) else 0.0
    except ValueError, OverflowError:
        return 0.0


def int_(value: Any) -> int:
    return int(wrapped(_whole(value)))


def int64(value: Any) -> Int64:
    return wrapped(_whole(value))


def atoi(text: str) -> int:
    return int(text) if re.fullmatch(r"[+-]?[0-9]{1,18}", text) else 0


def add(*values: Any) -> Int64:
    return wrapped(sum(map(_whole, values)))


def add1(value: Any) -> Int64:
    return add(value, 1)


def sub(first: Any, second: Any) -> Int64:
    return wrapped(_whole(first) - _whole(second))


def mul(first: Any, *others: Any) -> Int64:
    return wrapped(reduce(lambda product, each: int(wrapped(product * _whole(each))), others, _whole(first)))


def div(first: Any, second: Any) -> Int64:
    return wrapped(quotient(_whole(first), _divisor(second)))


def mod(first: Any, second: Any) -> Int64:
    number, by = _whole(first), _divisor(second)
    return wrapped(number - quotient(number, by) * by)


def _divisor(value: Any) -> int:
    found = _whole(value)
    if not found:
        raise ValueError("nothing can be divided by 0")
    return found


def max_(first: Any, *others: Any) -> Int64:
    return wrapped(max(map(_whole, (first, *others))))


def min_(first: Any, *others: Any) -> Int64:
    return wrapped(min(map(_whole, (first, *others))))


def _calculate(operation: Callable[[Decimal, Decimal], Decimal], *values: Any) -> float:
    numbers = [_float(each) for each in values]
    if not all(map(math.isfinite, numbers)):
        raise ValueError("the numbers must be finite")
    return float(reduce(operation, (Decimal(repr(each)) for each in numbers))) + 0.0  # never -0


def addf(*values: Any) -> float:
    return _calculate(_DECIMAL.add, 0, *values)


def add1f(value: Any) -> float:
    return addf(value, 1)


def subf(first: Any, *others: Any) -> float:
    return _calculate(_DECIMAL.subtract, first, *others)


def mulf(first: Any, *others: Any) -> float:
    return _calculate(_DECIMAL.multiply, first, *others)


def divf(first: Any, *others: Any) -> float:
    def divide(number: Decimal, by: Decimal) -> Decimal:
        if not by:
            raise ValueError("nothing can be divided by 0")
        return _DECIMAL.quantize(_DECIMAL.divide(number, by), _QUOTIENT_STEP)

    return _calculate(divide, first, *others)


def maxf(first: Any, *others: Any) -> float:
    return _calculate(max, first, *others)


def minf(first: Any, *others: Any) -> float:
    return _calculate(min, first, *others)


def from_octal(value: Any) -> Int64:
    digits = plain(value)
    return Int64(int(digits, 8) if re.fullmatch(r"[+-]?[0-7]{1,21}", digits) else 0)


def ceil(value: Any) -> float:
    return float(math.ceil(_float(value)))


def floor(value: Any) -> float:
    return float(math.floor(_float(value)))


def round_(value: Any, places: int) -> float:
    """A half is rounded up."""
    factor = 10.0 ** max(-300, min(places, 300))
    return math.floor(_float(value) * factor + 0.5) / factor


# defaults and types


def default(other: Any, *given: Any) -> Any:
    return given[0] if given and truth(given[0]) else other


def empty(value: Any) -> bool:
    return not truth(value)


def coalesce(*values: Any) -> Any:
    return next(filter(truth, values), None)


def all_(*values: Any) -> bool:
    return all(map(truth, values))


def any_(*values: Any) -> bool:
    return any(map(truth, values))


def ternary(yes: Any, no: Any, which: bool) -> Any:
    return yes if which else no


def fail(message: str) -> str:
    raise ValueError(message)


def type_is(wanted: str, value: Any) -> bool:
    return type_name(value) == wanted


def kind_is(wanted: str, value: Any) -> bool:
    return kind_name(value) == wanted


def deep_equal(first: Any, second: Any) -> bool:
    return type(first) is type(second) and bool(first == second)


def from_json(text: str) -> Any:
    """Nothing, when it is no JSON."""
    try:
        return json_text.parse_json(text)
    except ValueError:
        return None


# versions and URLs


def semver(text: str) -> Object:
    found = version(text)
    fields = {
        "Major": found.numbers[0], "Minor": found.numbers[1], "Patch": found.numbers[2], "Prerelease": found.before,
        "Metadata": found.build, "Original": text,
    }  # fmt: skip
    methods = {name: always(value) for name, value in fields.items()}
    return Object(
        "semver.Version",
        {},
        methods,
        ".".join(map(str, found.numbers)) + (f"-{found.before}" * bool(found.before)),
    )


def url_parse(text: str) -> dict[str, Any]:
    parts = urlsplit(text)
    user, _, host = parts.netloc.rpartition("@")
    return {
        "scheme": parts.scheme, "userinfo": user, "host": host, "hostname": parts.hostname or "", "path": parts.path,
        "query": parts.query, "fragment": parts.fragment, "opaque": "",
    }  # fmt: skip


def url_join(parts: dict[str, Any]) -> str:
    def part(name: str) -> str:
        return str(parts.get(name, ""))

    user = part("userinfo")
    place = f"{user}@{part('host')}" if user else part("host")
    return urlunsplit((part("scheme"), place, part("path"), part("query"), part("fragment")))


FUNCTIONS: Functions = {
    "int": int_, "int64": int64, "float64": _float, "atoi": atoi, "add": add, "add1": add1, "sub": sub,
    "mul": mul, "div": div, "mod": mod, "max": max_, "biggest": max_, "min": min_, "ceil": ceil,
    "floor": floor, "round": round_, "default": default, "empty": empty, "coalesce": coalesce, "all": all_,
    "any": any_, "ternary": ternary, "fail": fail, "toString": plain, "typeOf": type_name, "typeIs": type_is,
    "typeIsLike": type_is, "kindOf": kind_name, "kindIs": kind_is, "deepEqual": deep_equal,
    "fromJson": from_json, "mustFromJson": json_text.parse_json, "toJson": json_text.to_json,
    "toPrettyJson": json_text.to_json_pretty, "toRawJson": json_text.to_unescaped_json,
    "semver": semver, "semverCompare": compare, "urlParse": url_parse,
    "urlJoin": url_join, "addf": addf, "add1f": add1f, "subf": subf, "mulf": mulf, "divf": divf, "maxf": maxf,
    "minf": minf, "toDecimal": from_octal,
}  # fmt: skip
