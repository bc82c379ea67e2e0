"""JSON: read as Go reads it, where every number is a float, and written as Go writes it."""

import json
from collections.abc import Iterable
from typing import Any

from daemon.template.calls import Functions
from daemon.template.constants import bytes_of
from daemon.template.functions import times
from daemon.template.show import general
from daemon.template.values import AnyMap, Number, Object, in_order, type_name

_HTML = {"<": "\\u003c", ">": "\\u003e", "&": "\\u0026"}
_LINES = {"\u2028": "\\u2028", "\u2029": "\\u2029"}


def parse_json(text: str) -> Any:
    """An empty text is an empty map."""
    return json.loads(text, parse_int=float, parse_constant=_refuse) if text else {}


def _refuse(word: str) -> Any:
    raise ValueError(f"{word} is no JSON")


def _string(text: str, *, html: bool) -> str:
    written = json.dumps(bytes_of(text).decode(errors="replace"), ensure_ascii=False)
    for char, escaped in (_LINES | (_HTML if html else {})).items():
        written = written.replace(char, escaped)
    return written


def _float(value: float) -> str:
    text = general(value, plain_from=-6, plain_to=21)
    if text[-1].isalpha() or text.endswith("Inf"):
        raise ValueError(f"JSON has no {text}")
    return text.replace("e-0", "e-")


def written(value: Any, *, html: bool = True, indent: str = "", inside: str = "") -> str:
    """The JSON of a value. `html`: signs of HTML are escaped. `indent`: of each level, on lines of their own."""
    if value is None or isinstance(value, bool):
        return "null" if value is None else str(value).lower()
    if isinstance(value, times.Time):
        value = times.written("2006-01-02T15:04:05.999999999Z07:00", value.moment)
    if isinstance(value, Object) and value.text is not None:
        value = value.text
    if isinstance(value, str) and not isinstance(value, Number):
        return _string(value, html=html)
    if isinstance(value, int | Number):
        return str(value)
    if isinstance(value, float):
        return _float(value)
    deeper = inside + indent

    def inner(each: Any) -> str:
        return written(each, html=html, indent=indent, inside=deeper)

    if isinstance(value, list):
        return _block("[]", map(inner, value), indent, inside)
    if isinstance(value, Object):
        pairs = list(value.fields.items())
    elif isinstance(value, dict) and not isinstance(value, AnyMap):
        pairs = [(key, value[key]) for key in in_order(value)]
    else:
        raise ValueError(f"JSON has no {type_name(value)}")
    colon = ": " if indent else ":"
    return _block(
        "{}", (_string(str(key), html=html) + colon + inner(each) for key, each in pairs), indent, inside
    )


def _block(signs: str, parts: Iterable[str], indent: str, inside: str) -> str:
    """A list or a map."""
    found = list(parts)
    if not indent or not found:
        return signs[0] + ",".join(found) + signs[1]
    line = f"\n{inside}{indent}"
    return signs[0] + line + f",{line}".join(found) + f"\n{inside}" + signs[1]


def to_json(value: Any) -> str:
    return written(value)


def to_json_pretty(value: Any) -> str:
    return written(value, indent="  ")


def to_unescaped_json(value: Any) -> str:
    return written(value, html=False)


def to_unescaped_json_pretty(value: Any) -> str:
    return written(value, html=False, indent="  ")


FUNCTIONS: Functions = {
    "parseJSON": parse_json, "toJSON": to_json, "toJSONPretty": to_json_pretty,
    "toUnescapedJSON": to_unescaped_json, "toUnescapedJSONPretty": to_unescaped_json_pretty,
}  # fmt: skip
