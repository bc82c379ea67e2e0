"""Reads a variable from a file in HCL or JSON, and from words on the command line; writes it in the same forms."""

import json
import re
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec

from daemon.cli.job_file import read_file
from daemon.folders.text import NotText, read_text
from daemon.jobspec.body import Body, Value
from daemon.jobspec.diagnostics import render
from daemon.jobspec.read import decode_text, read_plain
from daemon.jobspec.writer import literal
from daemon.model.errors import InvalidInput
from daemon.model.security.variable import Variable

_KEYS = ("path", "namespace", "items", "jobs")
#: what `var get` prints and nobody can set.
_SHOWN = ("lock", "createindex", "modifyindex", "createtime", "modifytime")
_NUMBER = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F]+|[0-9.]+(?:[eE][-+]?[0-9]+)?)")
#: what HCL would not read as a plain key.
_RESERVED = ("for", "if", "in", "null", "true", "false")


class VariableFile(msgspec.Struct, frozen=True, kw_only=True):
    """What a file says; "" and None: it does not say it."""

    path: str = ""
    namespace: str = ""
    items: dict[str, str] = {}
    jobs: tuple[str, ...] = ()
    modify_index: int | None = None


def read_variable(file: str) -> VariableFile:
    """Read a file; `-` is stdin. Raises: InvalidInput, OSError."""
    name, data = read_file(file)
    source, found = decode_text(data, name)
    document = read_plain(source) if not found else None
    if document is not None:
        found = [each for each in document.found if each.is_error]
    if found or document is None or document.body is None:
        raise InvalidInput(f"{name} is not a valid variable specification:\n\n{render(found)}")
    return _checked(document.body)


def _checked(body: Body) -> VariableFile:
    values = _entries(body, lambda name: name.lower().replace("_", ""))
    for key, value in values.items():
        if key not in (*_KEYS, *_SHOWN):
            raise InvalidInput(f"{value.range}: a variable has no {key!r}; it has {', '.join(_KEYS)}")
    given = {key: value for key, value in values.items() if value.data is not None}
    for key, kind in (("items", dict), ("jobs", list)):
        if key in given and not isinstance(given[key].data, kind):
            raise InvalidInput(f'{given[key].range}: write `items {{ KEY = "VALUE" }}` and `jobs = ["JOB"]`')
    index = given.get("modifyindex")
    if index is not None and type(index.data) is not int:
        raise InvalidInput(f"{index.range}: the modify index is a whole number, not {index.kind}")
    path, namespace = (_text(key, given[key]) if key in given else "" for key in ("path", "namespace"))
    items = given["items"].data if "items" in given else {}
    return VariableFile(
        path=path,
        namespace=namespace,
        items={key: _text(f"the item {key!r}", value) for key, value in items.items()},
        jobs=tuple(_text("a job", each) for each in given["jobs"].data) if "jobs" in given else (),
        modify_index=index.data if index is not None else None,
    )


def _entries(body: Body, normalised: Callable[[str], str] = str) -> dict[str, Value]:
    """Attributes and blocks by name; a block becomes an object. Raises: InvalidInput if one would be lost."""
    named = [(each.name, each.name_range, each.value) for each in body.attributes]
    for block in body.blocks:
        if block.labels:
            raise InvalidInput(f"{block.range}: a block of a variable has no label")
        named.append((block.type, block.range, Value(_entries(block.body), block.range)))
    found: dict[str, Value] = {}
    for name, place, value in sorted(named, key=lambda each: each[1].start):
        if normalised(name) in found:
            raise InvalidInput(f'{place}: "{name}" is given twice; keep one, or merge them')
        found[normalised(name)] = value
    return found


def _text(what: str, value: Value) -> str:
    """A string, or a number or boolean as it is written: 1.10 is a version, and 0123 a PIN."""
    if isinstance(value.data, str):
        return value.data
    if not isinstance(value.data, int | float):
        raise InvalidInput(f"{value.range}: {what} is text, not {value.kind}; put it in quotes")
    return value.range.text if _NUMBER.fullmatch(value.range.text) else json.dumps(value.data)


def read_items(words: Iterable[str]) -> dict[str, str]:
    """Items from `KEY=VALUE`, `KEY=@FILE` and `KEY=-` (stdin). `\\@` begins a value with an @ of its own.

    Raises: InvalidInput, OSError.
    """
    found: dict[str, str] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals or not key:
            raise InvalidInput("an item is written as KEY=VALUE, KEY=@FILE, or KEY=- for stdin")
        if value == "-":
            value = _content(f"the value of {key!r}", sys.stdin.buffer.read())
        elif value.startswith("@"):
            value = _content(value[1:], Path(value[1:]).read_bytes())
        found[key] = value.removeprefix("\\") if value.startswith("\\@") else value
    return found


def _content(name: str, data: bytes) -> str:
    """The text as it is: a secret may end with a line break, and may be no text that people write."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        pass
    try:
        return read_text(data)
    except NotText as error:
        raise InvalidInput(f"{name} is not text: {error}, or encode it, for example with base64") from None


def hcl(variable: Variable) -> list[str]:
    """The variable as a file that `read_variable` reads."""
    width = max((len(_key(key)) for key in variable.items), default=0)
    lines = [f"namespace = {literal(variable.namespace)}", f"path      = {literal(variable.path)}"]
    if variable.jobs:
        lines.append(f"jobs      = [{', '.join(map(literal, variable.jobs))}]")
    items = [f"  {_key(key):<{width}} = {literal(value)}" for key, value in sorted(variable.items.items())]
    return [*lines, "", "items = {", *items, "}"]


def _key(key: str) -> str:
    return key if key.isidentifier() and key.isascii() and key not in _RESERVED else literal(key)
