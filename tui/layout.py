"""Lays out the text of commands for the width of the screen: pairs in columns, sentences wrapped. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby, zip_longest

from rich.console import Console
from rich.text import Text

_PAIR = re.compile(r"(\w[\w .-]{0,60}?) +=(?: |$)")
_GAP = 3
#: pairs in a column, at least; fewer are easier to read one below the other.
_COLUMN_MIN = 4
#: only measures text.
_CONSOLE = Console(width=80, height=24, color_system=None)


def wrapped(text: Text, width: int) -> list[Text]:
    """The parts of a long line keep its indentation, which shows the chain of causes in `job why`."""
    if text.cell_len <= width:
        return [text]
    indent = min(width // 2, len(text.plain) - len(text.plain.lstrip(" ")))
    return [
        Text(" " * indent, end="").append_text(part) for part in text[indent:].wrap(_CONSOLE, width - indent)
    ]


def report(lines: Sequence[Text], width: int) -> list[Text]:
    """The output of a command such as `job status`. Its tables stay as they are."""
    found: list[Text] = []
    for are_pairs, run in groupby(lines, lambda line: _PAIR.match(line.plain) is not None):
        if are_pairs:
            found += _pairs(list(run), width)
            continue
        for line in run:
            found += [line] if "  " in line.plain.strip() else wrapped(line, width)
    return found


def _pairs(lines: Sequence[Text], width: int) -> list[Text]:
    """In as many columns as fit."""
    pairs = [(found[1], line[found.end() :]) for line in lines if (found := _PAIR.match(line.plain))]
    for count in range(min(3, len(pairs) // _COLUMN_MIN), 1, -1):
        height = -(-len(pairs) // count)
        shown = _side_by_side(
            [_column(pairs[at : at + height], 10**6) for at in range(0, len(pairs), height)]
        )
        if all(line.cell_len <= width for line in shown):
            return shown
    return _column(pairs, width)


def _column(pairs: Sequence[tuple[str, Text]], width: int) -> list[Text]:
    size = max(len(key) for key, _ in pairs) + 2
    return [
        Text.assemble((("" if at else key).ljust(size), "dim"), part, end="")
        for key, value in pairs
        for at, part in enumerate(wrapped(value, max(20, width - size)))
    ]


def paragraphs_in_columns(lines: Sequence[Text], width: int) -> list[Text]:
    """Each paragraph goes below the shortest column so far."""
    size = max((line.cell_len for line in lines), default=0) + _GAP
    columns: list[list[Text]] = [[] for _ in range(max(1, (width + _GAP) // size))]
    for has_text, run in groupby(lines, lambda line: bool(line.plain)):
        if has_text:
            min(columns, key=len).extend([*run, Text()])
    return _side_by_side([each for each in columns if each])


def _side_by_side(columns: Sequence[Sequence[Text]]) -> list[Text]:
    widths = [max(line.cell_len for line in column) + _GAP for column in columns]
    lines = []
    for cells in zip_longest(*columns, fillvalue=Text()):
        line = Text(end="")
        for cell, size in zip(cells, widths, strict=True):
            line.append_text(cell).append(" " * (size - cell.cell_len))
        line.rstrip()
        lines.append(line)
    return lines
