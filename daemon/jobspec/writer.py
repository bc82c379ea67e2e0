"""Writes HCL, and remembers for each line which place in the Compose file it comes from. Pure."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from daemon.jobspec.source import Range

NAME = re.compile(r"[A-Za-z_][\w-]*", re.ASCII)
#: `${NAME}` is escaped by doubling its sign. Any other sign before a brace gets its number, which is never ambiguous.
_SPECIAL = re.compile(r"(?<![$%])[$%]\{[\w.]+\}|[$%](?=[$%]*\{)|[^ !#-\[\]-~]")
_ESCAPES = {"\n": "\\n", "\t": "\\t", "\r": "\\r", '"': '\\"', "\\": "\\\\"}


def literal(data: Any) -> str:
    """A value as an expression without templates."""
    if isinstance(data, dict):
        return "{ " + ", ".join(f"{literal(key)} = {literal(each)}" for key, each in data.items()) + " }"
    if isinstance(data, list | tuple):
        return "[" + ", ".join(map(literal, data)) + "]"
    if not isinstance(data, str):
        return json.dumps(data)
    return '"' + _SPECIAL.sub(_escaped, data) + '"'


def _escaped(found: re.Match[str]) -> str:
    text = found[0]
    if len(text) > 1:
        return text[0] + text
    return _ESCAPES.get(text) or (text if text.isprintable() and text not in "$%" else f"\\U{ord(text):08x}")


class Writer:
    """The lines of one file."""

    def __init__(self, place: Range) -> None:
        self.lines: list[str] = []
        self.places: list[Range] = []
        self._open = [place]

    def line(self, text: str, place: Range | None = None) -> None:
        """Add a line in the current block."""
        self.lines.append("  " * (len(self._open) - 1) + text if text else "")
        self.places.append(place or self._open[-1])

    def comment(self, text: str) -> None:
        """Add a comment about the next line."""
        self._separate()
        self.line(f"# {text}")

    def _separate(self) -> None:
        if self.lines and not self.lines[-1].endswith("{") and not self.lines[-1].lstrip().startswith("#"):
            self.line("")

    def set(self, place: Range | None = None, /, **values: Any) -> None:
        """Add attributes, except for those that are None."""
        for name, value in values.items():
            if value is not None:
                self.line(f"{name} = {literal(value)}", place)

    def text(self, name: str, text: str) -> None:
        """Add an attribute with a long text, as a heredoc if that keeps it exactly."""
        lines = text.split("\n")
        is_plain = all(each.replace("\t", "").isprintable() and each.strip() != "EOT" for each in lines)
        if not is_plain or lines.pop() or not lines or re.search(r"[$%]\{", text):
            self.set(**{name: text})
            return
        self.line(f"{name} = <<EOT")
        self.lines += [*lines, "EOT"]
        self.places += [self._open[-1]] * (len(lines) + 1)

    def mapping(self, name: str, values: dict[str, Any], place: Range | None = None) -> None:
        """Add free names with their values, unless there are none."""
        if values and all(map(NAME.fullmatch, values)):
            with self.block(name, place=place):
                self.set(**values)
        elif values:
            self._separate()
            self.line(f"{name} = {{", place)
            for key, value in values.items():
                self.line(f"  {literal(key)} = {literal(value)}", place)
            self.line("}", place)

    @contextmanager
    def block(self, kind: str, label: str | None = None, place: Range | None = None) -> Iterator[None]:
        """Add a block around the lines that follow."""
        self._separate()
        self.line(f"{kind} {{" if label is None else f"{kind} {literal(label)} {{", place)
        self._open.append(self.places[-1])
        try:
            yield
        finally:
            self._open.pop()
            self.line("}")
