"""Reports, which are what commands show, and times and sizes as text. Pure.

Theory: a view returns a `Report`: a list of lines, pairs, tables and sections, in which a colour is a `Styled` span.
`render` turns it into the lines of the console, and `tui/layout.py` lays it out for a screen. Widths are computed from
the plain text, and colours are added last, so a coloured table is aligned like a plain one.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from daemon.model.monitoring.severity import SEVERITY_OF, Severity
lazy from daemon.model.wording import iso as iso
lazy from daemon.model.wording import many as many
lazy from daemon.model.wording import span as span
lazy from plugins.sizes import size as size

NONE = "<none>"
_NS = 1_000_000_000
_CODES = {"bold": "1", "red": "31", "green": "32", "yellow": "33", "blue": "34", "magenta": "35", "cyan": "36",
          "dim": "2"}  # fmt: skip

_COLOURS = {
    Severity.OK: "green",
    Severity.TRANSIENT: "yellow",
    Severity.WARNING: "yellow",
    Severity.CRITICAL: "red",
}
#: colours of status words; all other words have no colour.
STATUS_STYLE = {word: _COLOURS.get(severity, "") for word, severity in SEVERITY_OF.items()}


class Styled(NamedTuple):
    """Text with a colour; `style` is a key of `_CODES` or ""."""

    text: str
    style: str


Cell = str | Styled


class Spans:
    """A line of several spans. A screen wraps long lines, unless `wraps` is False."""

    def __init__(self, *spans: Cell, wraps: bool = True) -> None:
        self.spans = [_styled(span) for span in spans]
        self.wraps = wraps


class Pairs:
    """Keys with their values. On the console, the keys take at least `width` columns."""

    def __init__(self, items: Sequence[tuple[str, Styled]], width: int = 0) -> None:
        self.items = items
        self.width = max([width, *(len(key) for key, _ in items)])


class Table:
    """Rows below a header."""

    def __init__(self, header: Sequence[str], rows: Sequence[Sequence[Styled]]) -> None:
        self.header = [Styled(name, "") for name in header]
        self.rows = rows
        self.widths = [
            max([len(name), *(len(row[at].text) for row in rows)]) for at, name in enumerate(header)
        ]


class Section:
    """A blank line, a heading, and a body."""

    def __init__(self, heading: Cell, body: Iterable[Block]) -> None:
        self.heading = _styled(heading)
        self.body = list(body)


class Drawing:
    """Lines that fill a width: `width` on the console, and its own on a screen."""

    def __init__(self, draw: Callable[[int], Sequence[Spans]], width: int) -> None:
        self.draw = draw
        self.width = width


Block = Cell | Spans | Pairs | Table | Section | Drawing
Report = list[Block]


def status(word: str) -> Cell:
    """A status word with its colour."""
    style = STATUS_STYLE.get(word, "")
    return Styled(word, style) if style else word


def table(header: Sequence[str], rows: Iterable[Sequence[Cell]]) -> Report:
    """A table. Empty cells are `<none>`."""
    return [Table(header, [[_cell(cell) for cell in row] for row in rows])]


def pairs(items: Iterable[tuple[str, Cell]]) -> Report:
    """Keys with their values; nothing if there are none. Empty values are `<none>`."""
    listed = [(key, _cell(value)) for key, value in items]
    return [Pairs(listed)] if listed else []


def section(heading: str, body: Iterable[Block]) -> Report:
    """A section with a bold heading; nothing if its body is empty."""
    found = Section(title(heading), body)
    return [found] if found.body else []


def title(text: str) -> Styled:
    return Styled(text, "bold")


def _styled(cell: Cell) -> Styled:
    return cell if isinstance(cell, Styled) else Styled(cell, "")


def _cell(cell: Cell) -> Styled:
    text, style = cell if isinstance(cell, Styled) else (cell, "")
    return Styled(clean(text) or NONE, style)


def render(report: Iterable[Block], *, color: bool = False) -> list[str]:
    """The lines for the console: `Key = value` with aligned equals signs, and columns two spaces apart."""
    lines: list[str] = []
    for block in report:
        match block:
            case str():
                lines.append(block)
            case Styled():
                lines.append(paint(*block, color))
            case Spans():
                lines.append("".join(paint(*span, color) for span in block.spans))
            case Pairs():
                lines += [
                    f"{key:<{block.width}} ={' ' if value.text else ''}{paint(*value, color)}"
                    for key, value in block.items
                ]
            case Table():
                lines.append(paint(_join(block.header, block.widths, False), "bold", color))
                lines += [_join(row, block.widths, color) for row in block.rows]
            case Drawing():
                lines += render(block.draw(block.width), color=color)
            case Section():
                lines += render(["", block.heading, *block.body], color=color)
    return lines


def _join(row: Sequence[Styled], widths: Sequence[int], color: bool) -> str:
    cells = [
        paint(text, style, color) + " " * (width - len(text))
        for (text, style), width in zip(row, widths, strict=True)
    ]
    return "  ".join(cells).rstrip()


def paint(text: str, style: str, on: bool) -> str:
    """`text` in a colour, if colours are on."""
    code = _CODES.get(style, "") if on else ""
    return f"\x1b[{code}m{text}\x1b[0m" if code else text


def clean(text: str) -> str:
    """Text from other sources, made safe for a terminal: control characters become spaces."""
    return text if text.isprintable() else "".join(char if char.isprintable() else " " for char in text)


def harmless(text: str) -> str:
    """Output that keeps its line breaks, its tabs and the colours of `paint`, but no other control character."""
    if text.replace("\n", "").isprintable():
        return text
    kept = "|".join(("0", *_CODES.values()))
    return re.sub(rf"(\x1b\[(?:{kept})m)|[\x00-\x08\x0b-\x1f\x7f-\x9f]", lambda found: found[1] or " ", text)


def first_of(names: Sequence[str], count: int) -> str:
    """The first `count` names, and how many more there are."""
    return ", ".join(names[:count]) + (f" and {len(names) - count} more" if len(names) > count else "")


def job_name(job_id: str, namespace: str, *, is_qualified: bool) -> str:
    """`is_qualified`: for a list of several namespaces. Commands take `web@shop` for a job."""
    return f"{job_id}@{namespace}" if is_qualified else job_id


def short(id_: str, verbose: bool = False) -> str:
    """The first eight characters of an id; with `verbose`, the whole id."""
    return id_ if verbose else id_[:8]


def age(at_ns: int, now_ns: int) -> str:
    """The time since `at_ns`, in at most nine characters up to a hundred days; "" for 0."""
    if at_ns <= 0:
        return ""
    return f"{span(max(0, now_ns - at_ns) / _NS)} ago"


def field_text(row: object, field: str) -> str:
    """A field of a struct, in the form that its type and its unit suggest."""
    value = getattr(row, field)
    if field.endswith("_time_ns"):
        return iso(value) if value else ""
    if field.endswith("_ns"):
        return span(value / 1e9)
    if isinstance(value, dict):
        return ", ".join(f"{key}={each}" for key, each in value.items())
    if isinstance(value, tuple):
        return ", ".join(map(str, value))
    return boolean(value) if value is None or isinstance(value, bool) else str(value)


def boolean(value: object) -> str:
    return "true" if value else "false"
