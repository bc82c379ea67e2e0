"""Lays out HCL: two spaces for each level, and aligned equals signs. Pure.

Theory: strings, comments and heredocs are masked, with their line breaks, so that only white space between tokens can
change. The limit of nesting is that of the scanner.
"""

import re
from itertools import groupby
from typing import NamedTuple

from daemon.jobspec.hcl.scan import scan, verbatim_spans
from daemon.model.errors import InvalidInput

_ASSIGNMENT = re.compile(r"([\w.-]+)[ \t]*=(?![=>])[ \t]*")
_PROBLEMS = {"deep": "it is nested too deep", "open": "a bracket is never closed"}


class _Line(NamedTuple):
    indent: str
    #: "": the line is no assignment.
    name: str
    rest: str
    #: it ends all brackets that it opens, so it is aligned with its neighbours.
    is_whole: bool


def laid_out(text: str) -> str:
    """The same tokens in the usual layout. Raises: InvalidInput."""
    if (found := scan(text)).problem != "ok":
        why = _PROBLEMS.get(found.problem, f"a {found.problem} is never closed")
        raise InvalidInput(f"line {text.count(chr(10), 0, found.offset) + 1}: {why}")
    lines = []
    for _, group in groupby(_lines(text), lambda line: (line.indent, bool(line.name) and line.is_whole)):
        run = list(group)
        width = max(len(line.name) for line in run)
        for line in run:
            name = f"{line.name:{width if line.is_whole else 1}} = " if line.name else ""
            lines.append(f"{line.indent}{name}{line.rest}" if line.rest else name.rstrip())
    ending = "\r\n" if "\r\n" in text else "\n"
    while lines and not lines[-1]:
        lines.pop()
    return "".join(line.removesuffix("\r") + ending for line in lines)


def _lines(text: str) -> list[_Line]:
    mask = list(text)
    for start, end in verbatim_spans(text):
        mask[start:end] = "x" * (end - start) if text[start] == '"' else "~" * (end - start)
    lines, opened = [], list[int]()
    for found in re.finditer(r"(?m)^[ \t]*(.*?)[ \t\r]*$", "".join(mask)):
        masked, (start, end) = found[1], found.span(1)
        net = sum(map(masked.count, "{[(")) - sum(map(masked.count, "}])"))
        depth = len(opened)
        # brackets that one line opens are one level
        for _ in range(-net):
            if opened:
                opened[-1] -= 1
                opened = opened if opened[-1] else opened[:-1]
        if masked[:1] in ("}", "]", ")"):
            depth = len(opened) if net < 0 else max(0, depth - 1)
        if net > 0:
            opened.append(net)
        assigned = _ASSIGNMENT.match(masked)
        name = text[start : start + assigned.end(1)] if assigned else ""
        lines.append(
            _Line("  " * depth, name, text[start + (assigned.end() if assigned else 0) : end], not net)
        )
    return lines
