"""Lays out the reports of commands for the width of the screen: pairs in columns, sentences wrapped. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, zip_longest
from typing import NamedTuple

from rich.console import Console
from rich.text import Text

from daemon.cli.terminal.text import Block, Drawing, Pairs, Report, Section, Spans, Styled, Table, clean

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


class Entry(NamedTuple):
    """One line of a report, before the width is known. With a `key`, the text is the value of a pair."""

    text: Text
    key: str | None = None
    wraps: bool = True
    #: its lines take the place of the text.
    drawing: Drawing | None = None


def entries(report: Iterable[Block]) -> Iterator[Entry]:
    """The lines of a report. Its texts are never read as markup or as commands for the terminal."""
    for block in report:
        match block:
            case str():
                yield from entries([Styled(block, "")])
            case Styled():
                yield from (Entry(_text([Styled(line, block.style)])) for line in block.text.split("\n"))
            case Spans():
                yield Entry(_text(block.spans), wraps=block.wraps)
            case Pairs():
                yield from (Entry(_text([value]), clean(key)) for key, value in block.items)
            case Table():
                header = _row(block.header, block.widths)
                header.stylize("bold")
                yield Entry(header, wraps=False)
                yield from (Entry(_row(row, block.widths), wraps=False) for row in block.rows)
            case Drawing():
                yield Entry(Text(), drawing=block)
            case Section():
                yield from entries(["", block.heading, *block.body])


def _text(spans: Iterable[Styled]) -> Text:
    return Text.assemble(*((clean(text.expandtabs(4)), style) for text, style in spans), end="")


def _row(cells: Sequence[Styled], widths: Sequence[int]) -> Text:
    line = Text(end="")
    for cell, width in zip(cells, widths, strict=True):
        line.append(cell.text, cell.style).append(" " * (width - len(cell.text) + 2))
    line.rstrip()
    return line


def starting_at(report: Report, heading: str) -> Report:
    """The first section whose heading begins like this, and all after it, come first."""
    for at, block in enumerate(report):
        if heading and isinstance(block, Section) and block.heading.text.startswith(heading):
            return [block.heading, *block.body, *report[at + 1 :], "", *report[:at]]
    return report


def arranged(lines: Iterable[Entry], width: int) -> list[Text]:
    """The lines of a report for this width. Its tables stay as they are."""
    found: list[Text] = []
    for are_pairs, run in groupby(lines, lambda line: line.key is not None):
        if are_pairs:
            found += _pairs([(line.key or "", line.text) for line in run], width)
            continue
        for line in run:
            if line.drawing is not None:
                found += [_text(each.spans) for each in line.drawing.draw(width)]
            else:
                found += wrapped(line.text, width) if line.wraps else [line.text]
    return found


def _pairs(pairs: Sequence[tuple[str, Text]], width: int) -> list[Text]:
    """In as many columns as fit."""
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
