"""Writes TOML: plain keys first, then tables, each level indented by two spaces."""

import re
from typing import Any

from daemon.template.calls import Functions
from daemon.template.functions.json_text import written
from daemon.template.show import general
from daemon.template.values import Number, Object, in_order, type_name


def to_toml(value: Any) -> str:
    if not isinstance(value, dict):
        return _value(value)
    lines: list[str] = []
    _table(value, (), lines)
    return "\n".join(lines)


def _key(key: Any) -> str:
    return str(key) if re.fullmatch(r"[A-Za-z0-9_-]+", str(key)) else written(str(key), html=False)


def _value(value: Any) -> str:
    if isinstance(value, Object) and value.text is not None:
        value = value.text
    if isinstance(value, Number):
        value = value.value
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int):
        return str(value)
    if isinstance(value, float):
        text = general(value)
        return text if set(text) & set(".enIN") else text + ".0"
    if isinstance(value, str):
        return written(str(value), html=False)
    if isinstance(value, list):
        return f"[{', '.join(map(_value, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{_key(key)} = {_value(value[key])}' for key in in_order(value))}}}"
    raise ValueError(f"TOML has no {type_name(value)}")


def _is_tables(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and all(isinstance(each, dict) for each in value)


def _table(table: dict[Any, Any], path: tuple[str, ...], lines: list[str]) -> None:
    keys = [key for key in in_order(table) if table[key] is not None]
    inner = [key for key in keys if isinstance(table[key], dict) or _is_tables(table[key])]
    space = "  " * len(path)
    lines += [f"{space}{_key(key)} = {_value(table[key])}" for key in keys if key not in inner]
    for key in inner:
        value, name = table[key], (*path, _key(key))
        for each in value if isinstance(value, list) else [value]:
            head = f"[{'.'.join(name)}]"
            if lines:
                lines.append("")
            lines.append(space + (f"[{head}]" if isinstance(value, list) else head))
            _table(each, name, lines)


FUNCTIONS: Functions = {"toTOML": to_toml}
