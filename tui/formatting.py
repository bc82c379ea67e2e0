"""How values look: a status has a sign, a word and a colour; times are ages. Pure.

Theory: a colour never says anything alone, so that everything is readable without colours. Only the basic colours of
terminals are used.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from rich.cells import cell_len, set_cell_size
from rich.terminal_theme import TerminalTheme

from daemon.cli.text import clean, span


class Styled(NamedTuple):
    """A piece of text with its Rich style."""

    text: str
    style: str = ""


OK, WAIT, WARN, BAD, DONE = (
    ("●", "green"),
    ("◌", "yellow"),
    ("◐", "yellow"),
    ("✖", "red"),
    ("○", "dim"),
)
#: the basic colours for the light theme; the usual yellow and green are too pale there.
ON_LIGHT = TerminalTheme(
    (224, 224, 224),
    (0, 0, 0),
    [
        (0, 0, 0),
        (176, 32, 32),
        (24, 110, 24),
        (143, 90, 0),
        (32, 80, 176),
        (128, 48, 160),
        (0, 104, 136),
        (96, 96, 96),
    ],
)
UNKNOWN = ("?", "dim")

_SIGNS = {
    OK: "running ready alive healthy successful passing",
    WAIT: "pending initializing restarting queued deploying active",
    WARN: "blocked degraded reverted disconnected draining ineligible quarantined unknown suspect paused promotable"
    " warning",
    BAD: "failed lost down unhealthy failing",
    DONE: "complete dead stopped left canceled cancelled removed idle",
}
SIGNS = {word: sign for sign, words in _SIGNS.items() for word in words.split()}


def status(word: str) -> Styled:
    """A status word with its sign."""
    sign, style = SIGNS.get(word, UNKNOWN)
    return Styled(f"{sign} {clean(word)}", style)


def age(at_ns: int, now_ns: int) -> Styled:
    """How long ago; "" for never."""
    return Styled(span(max(0, now_ns - at_ns) / 1e9) if at_ns > 0 else "")


def count(number: int, style: str = "") -> Styled:
    """A number; a zero is not worth a look, and a negative one means that it is not known."""
    return Styled(str(number) if number >= 0 else "", style if number else "dim")


def share(part: int, whole: int) -> Styled:
    """How many of those that are wanted."""
    return Styled(f"{part}/{whole}", "green" if part >= whole else "yellow" if part else "red")


def bar(percent: int, width: int = 10) -> Styled:
    """A small bar with its percentage."""
    style = "red" if percent >= 90 else "yellow" if percent >= 70 else "green"
    return Styled(f"{_filled(percent / 100, width)} {percent:>3}%", style)


def progress(part: int, whole: int, width: int = 10) -> Styled:
    """A small bar for how many of those that are wanted."""
    text, style = share(part, whole)
    return Styled(f"{_filled(part / whole if whole else 1, width)} {text}", style)


def _filled(part: float, width: int) -> str:
    """Full blocks would run into those of the next row, and look empty under the cursor."""
    return ("■" * round(width * min(part, 1))).ljust(width, "·")


#: higher ones would run into the line above.
_LEVELS = "▁▂▃▄▅▆"


def trend(values: list[int], width: int) -> str:
    """The last values as small columns, between the lowest and the highest of them. Without a change they are flat."""
    shown = values[-width:]
    low, high = min(shown, default=0), max(shown, default=0)
    return "".join(_LEVELS[round((len(_LEVELS) - 1) * (value - low) / max(1, high - low))] for value in shown)


def fit(text: str, width: int, *, right: bool = False) -> str:
    """The text in exactly this many cells; an ellipsis says that something is missing."""
    if cell_len(text) > width:
        text = f"{set_cell_size(text, width - 1)}…" if width > 0 else ""
    gap = " " * (width - cell_len(text))
    return gap + text if right else text + gap


def pattern_of(search: str) -> re.Pattern[str]:
    """What was typed as a regular expression, if it is one; else as plain text."""
    try:
        return re.compile(search, re.IGNORECASE)
    except re.error:
        return re.compile(re.escape(search), re.IGNORECASE)
