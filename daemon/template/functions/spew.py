"""The debugging functions of the library spew, which print values with their Go types."""

from typing import Any

from daemon.template.calls import Functions
from daemon.template.constants import bytes_of
from daemon.template.show import formatted, plain, quoted
from daemon.template.values import Object, in_order, type_name

_NIL = "(interface {})"


def sdump(*values: Any) -> str:
    return "".join(_dumped(value, "") + "\n" for value in values)


def _dumped(value: Any, indent: str) -> str:
    if value is None:
        return f"{_NIL} <nil>"
    inner, head = indent + " ", f"({type_name(value)}) "
    if isinstance(value, str):
        return head + (f"(len={len(bytes_of(value))}) " if value else "") + quoted(value)
    if isinstance(value, list):
        head += f"(len={len(value)} cap={len(value)}) " if value else ""
        lines = [_dumped(each, inner) for each in value]
    elif isinstance(value, dict):
        head += f"(len={len(value)}) " if value else ""
        lines = [f"{_dumped(key, inner)}: {_dumped(value[key], inner)}" for key in in_order(value)]
    elif isinstance(value, Object) and value.text is None:
        lines = [f"{name}: {_dumped(each, inner)}" for name, each in value.fields.items()]
    else:
        return head + plain(value)
    body = ",\n".join(inner + line for line in lines) + "\n" if lines else ""
    return f"{head}{{\n{body}{indent}}}"


def sprintf(form: str, *values: Any) -> str:
    """As printf, but `%#v` and `%#+v` show types in spew's way."""
    return formatted(form, values, with_types=_typed)


def _typed(value: Any, *, has_type: bool = True) -> str:
    if value is None:
        return f"{_NIL}<nil>"
    name = type_name(value)
    # the type of a typed collection implies that of its items
    is_open = name.endswith("interface {}")
    if isinstance(value, list):
        text = f"[{' '.join(_typed(each, has_type=is_open) for each in value)}]"
    elif isinstance(value, dict):
        pairs = (f"{plain(key)}:{_typed(value[key], has_type=is_open)}" for key in in_order(value))
        text = f"map[{' '.join(pairs)}]"
    elif isinstance(value, Object) and value.text is None:
        text = f"{{{' '.join(f'{key}:{_typed(each)}' for key, each in value.fields.items())}}}"
    else:
        text = plain(value)
    return f"({name}){text}" if has_type else text


def discard(*_: Any) -> str:
    """In Nomad these print to the agent's standard output, which must not get the values of variables."""
    return ""


FUNCTIONS: Functions = {
    "spew_sdump": sdump, "spew_sprintf": sprintf, "spew_dump": discard, "spew_printf": discard,
}  # fmt: skip
