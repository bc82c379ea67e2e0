"""Gauges, charts and small tables, as lines of text. Pure."""

from collections.abc import Sequence

from rich.text import Text

from tui.formatting import fit, level_style
from tui.tables import Column, Row, lay_out

_EIGHTHS = " ▁▂▃▄▅▆▇█"


def gauge(label: str, percent: float, words: str, width: int) -> Text:
    """A label, a bar, its percentage and some words. A negative percentage is unknown."""
    room = max(4, width - len(label) - len(words) - 7)
    full = round(room * min(max(percent, 0), 100) / 100) or int(percent >= 0.5)
    text = Text(f"{label} ")
    for at in range(full):
        text.append("■", level_style(100 * at / room))
    text.append("·" * (room - full), "bright_black")
    return text.append(f" {percent:>3.0f}% " if percent >= 0 else "    - ", "bold").append(words, "dim")


def chart(values: Sequence[float], top: float, width: int, height: int, style: str) -> list[Text]:
    """An area chart from 0 to `top`, with the newest value on the right. Few values get wider columns."""
    if height < 1:
        return []
    each = 3 if width > 60 else 2
    shown = [value for value in values for _ in range(each)][-width:]
    eighths = [max(1, round(8 * height * min(value / (top or 1), 1))) for value in shown]
    lines = []
    for line in reversed(range(height)):
        text = Text().append(("▁" if line == 0 else " ") * (width - len(shown)), "bright_black")
        lines.append(text.append("".join(_EIGHTHS[max(0, min(8, n - 8 * line))] for n in eighths), style))
    return lines


def table(columns: Sequence[Column], rows: Sequence[Row], width: int, now_ns: int) -> list[Text]:
    """The titles and the rows of a table without a cursor."""
    laid = lay_out(columns, width)
    lines = [
        Text("  ".join(fit(column.title, size, right=column.right) for column, size in laid), "bold blue")
    ]
    for row in rows:
        cells = [(column.styled(row, now_ns), size, column.right) for column, size in laid]
        line = Text("  ").join(
            Text(fit(cell.text, size, right=right), cell.style) for cell, size, right in cells
        )
        line.highlight_regex("··+", "bright_black")
        lines.append(line)
    return lines
