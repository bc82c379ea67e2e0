"""Go's own functions: comparing, choosing from lists and maps, and escaping."""

import html as html_
from typing import Any
from urllib.parse import quote_plus

from daemon.template.calls import Functions
from daemon.template.constants import bytes_of, text_of
from daemon.template.faults import TemplateFault
from daemon.template.show import formatted, several
from daemon.template.values import AnyMap, Groups, as_text, is_integer, missing, searched, truth, type_name


def _sort(value: Any) -> str:
    """What can be compared with what."""
    if isinstance(value, bool):
        return "bool"
    for kind, name in ((int, "int"), (float, "float"), (str, "string"), (complex, "complex")):
        if isinstance(value, kind):
            return name
    return ""


def _both(first: Any, second: Any, sorts: tuple[str, ...]) -> None:
    if _sort(first) != _sort(second) or _sort(first) not in sorts:
        message = f"{type_name(first)} and {type_name(second)} cannot be compared"
        if {_sort(first), _sort(second)} == {"int", "float"}:
            message += ": write a number like 3.0 beside a value from JSON"
        raise TemplateFault("compare", message)


def eq(first: Any, *others: Any) -> bool:
    """Whether the first equals any of the others."""
    if not others:
        raise TemplateFault("compare", "eq needs two values at least")
    first = as_text(first)
    for other in map(as_text, others):
        if first is not None and other is not None:
            if type(first) is not type(other) or not _sort(first):
                _both(first, other, ("bool", "int", "float", "string", "complex"))
            if first == other:
                return True
        elif first is other:
            return True
    return False


def ne(first: Any, second: Any) -> bool:
    return not eq(first, second)


def lt(first: Any, second: Any) -> bool:
    first, second = as_text(first), as_text(second)
    _both(first, second, ("int", "float", "string"))
    return bool(first < second)


def le(first: Any, second: Any) -> bool:
    return lt(first, second) or eq(first, second)


def gt(first: Any, second: Any) -> bool:
    return not le(first, second)


def ge(first: Any, second: Any) -> bool:
    return not lt(first, second)


def not_(value: Any) -> bool:
    return not truth(value)


def index(value: Any, *keys: Any) -> Any:
    """The item of a list or map; with several keys, of the item that the ones before have led to."""
    for key in map(as_text, keys):
        if isinstance(value, dict):
            if not isinstance(value, AnyMap | Groups) and type(key) is not str:
                raise TemplateFault("operand-type", f"the keys of this map are strings, not {type_name(key)}")
            found = searched(value, key)
            value = found[key] if key in found else missing(value)
            continue
        if not isinstance(value, list | str):
            raise TemplateFault(
                "operand-type", f"{type_name(value)} has no items: only lists, maps and strings"
            )
        if not is_integer(key):
            raise TemplateFault("operand-type", f"an item has a whole number, not {type_name(key)}")
        items = bytes_of(value) if isinstance(value, str) else value
        if not 0 <= key < len(items):
            raise TemplateFault("index-range", f"there is no item {key}: there are {len(items)}, from 0")
        value = items[key]
    return value


def slice_(value: Any, *bounds: Any) -> Any:
    """A part of a list, or of the bytes of a string."""
    if not isinstance(value, list | str):
        raise TemplateFault("operand-type", f"{type_name(value)} has no parts: only lists and strings")
    if len(bounds) > (2 if isinstance(value, str) else 3):
        raise TemplateFault("operand-type", "too many bounds")
    if not all(map(is_integer, bounds)):
        raise TemplateFault("operand-type", "bounds are whole numbers")
    items: Any = bytes_of(value) if isinstance(value, str) else value
    given = [*bounds, *(0, len(items), len(items))[len(bounds) :]]
    start, end, most = given[0], given[1], given[2]
    if not 0 <= start <= end <= most <= len(items):
        raise TemplateFault("index-range", f"there is no part from {start} to {end} of {len(items)} items")
    return text_of(items[start:end]) if isinstance(value, str) else type(value)(items[start:end])


def len_(value: Any) -> int:
    if isinstance(value, str):
        return len(bytes_of(value))
    if isinstance(value, list | dict):
        return len(value)
    raise TemplateFault("operand-type", f"{type_name(value)} has no length")


def print_(*values: Any) -> str:
    return several(values)


def printf(form: str, *values: Any) -> str:
    return formatted(form, values)


def println(*values: Any) -> str:
    return " ".join(several((value,)) for value in values) + "\n"


def html(*values: Any) -> str:
    text = html_.escape(several(values)).replace("&quot;", "&#34;").replace("&#x27;", "&#39;")
    return text.replace("\0", "\ufffd")


def js(*values: Any) -> str:
    """Fit for a string of JavaScript."""

    def escape(char: str) -> str:
        if char in "\\'\"":
            return "\\" + char
        return char if char not in "<>&=" and char.isprintable() else f"\\u{ord(char):04X}"

    return "".join(map(escape, several(values)))


def urlquery(*values: Any) -> str:
    return quote_plus(bytes_of(several(values)), safe="~")


FUNCTIONS: Functions = {
    "eq": eq, "ne": ne, "lt": lt, "le": le, "gt": gt, "ge": ge, "not": not_, "index": index, "slice": slice_,
    "len": len_, "print": print_, "printf": printf, "println": println, "html": html, "js": js,
    "urlquery": urlquery,
}  # fmt: skip
