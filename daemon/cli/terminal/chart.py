"""A chart of usage over time, with axes, as lines of text. Pure."""

from collections.abc import Callable, Sequence
from itertools import groupby
from math import ceil
from time import localtime, strftime
from typing import NamedTuple

from daemon.api.usage import UsageMark
from daemon.cli.terminal.text import Spans, Styled
from daemon.model.monitoring.usage import DAY_S, Window

MARKS = {"deployment": Styled("▲", "blue"), "failure": Styled("✗", "red")}
PEAK, RESERVED, LIMIT = "░", Styled("╌", "yellow"), Styled("━", "red")
_EIGHTHS = " ▁▂▃▄▅▆▇█"
_ROWS, _LABEL = 8, 10
_TICKS_S = (
    1,
    2,
    5,
    15,
    30,
    60,
    120,
    300,
    900,
    1800,
    3600,
    7200,
    10800,
    21600,
    43200,
    DAY_S,
    2 * DAY_S,
    5 * DAY_S,
)


class Value(NamedTuple):
    """One point. A reservation or limit of 0 is not drawn."""

    time: int
    average: float
    peak: float
    reserved: float = 0
    limit: float = 0


def chart(
    values: Sequence[Value],
    window: Window,
    marks: Sequence[UsageMark],
    unit: Callable[[float], str],
    style: str,
    width: int,
) -> list[Spans]:
    """The lines for this width. A column that has several points shows their highest peak."""
    count = max(10, width - _LABEL - 2)

    def place(time: int) -> int:
        return (time - window.since) * count // (window.until - window.since)

    columns: list[list[Value]] = [[] for _ in range(count)]
    for value in values:
        first = place(value.time)
        for column in columns[first : max(first + 1, place(value.time + window.step))]:
            column.append(value)
    top = max(max(each[1:]) for each in values) or 1
    drawn = [_column(each, top, style) for each in columns]
    lines = [
        _line(f"{unit(top * (row + 1) / _ROWS)} ┤" if row % 2 else "│", [each[row] for each in drawn])
        for row in reversed(range(_ROWS))
    ]
    axis, labels = [Styled("─", "dim")] * count, ""
    for time, text in _ticks(window, count):
        axis[place(time)] = Styled("┬", "dim")
        if (start := _LABEL + 2 + place(time) - len(text) // 2) + len(text) <= width:
            labels = labels.ljust(start) + text
    # a failure is drawn over a deployment
    for mark in sorted(marks, key=lambda each: each.kind):
        axis[min(count - 1, place(mark.time))] = MARKS[mark.kind]
    return [*lines, _line("0 └", axis), Spans(Styled(labels, "dim"), wraps=False)]


def _column(values: Sequence[Value], top: float, style: str) -> list[Styled]:
    """From the bottom up."""
    cells = [Styled(" ", "")] * _ROWS
    if not values:
        return cells
    _, averages, *others = zip(*values, strict=True)
    peak, reserved, limit = (ceil(max(each) / top * _ROWS) for each in others)
    eighths = max(1, round(8 * _ROWS * sum(averages) / len(averages) / top))
    bar = [Styled(_EIGHTHS[min(8, left)], style) for left in range(eighths, 0, -8)]
    cells[:peak] = [Styled(PEAK, style)] * peak
    cells[: len(bar)] = bar
    for row, line in ((reserved, RESERVED), (limit, LIMIT)):
        # a line crosses a bar, but does not hide its top
        if row and row not in (peak, len(bar)):
            cells[row - 1] = line
    return cells


def _line(label: str, cells: Sequence[Styled]) -> Spans:
    runs = (
        Styled("".join(each.text for each in run), style) for style, run in groupby(cells, lambda c: c.style)
    )
    return Spans(Styled(label.rjust(_LABEL + 2), "dim"), *runs, wraps=False)


def _ticks(window: Window, columns: int) -> list[tuple[int, str]]:
    """Round local times, far enough apart for their labels."""
    least_s = (window.until - window.since) * 11 / columns
    step = next((each for each in _TICKS_S if each >= least_s), ceil(least_s / DAY_S) * DAY_S)
    # one offset for the whole axis keeps the ticks evenly spaced
    first = window.since + -(window.since + localtime(window.since).tm_gmtoff) % step
    found = []
    for time in range(first, window.until, step):
        clock = strftime("%H:%M:%S" if step < 60 else "%H:%M", localtime(time))
        found.append(
            (time, strftime("%b %d", localtime(time)) if step >= DAY_S or clock == "00:00" else clock)
        )
    return found
