"""How values look: a status has a sign, a word and a colour; times are ages. Pure.

Theory: a colour never says anything alone, so that everything is readable without colours. Only the basic colours of
terminals are used.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from rich.cells import cell_len, set_cell_size

from daemon.cli.terminal.text import clean, span
from daemon.model.monitoring.severity import SEVERITY_OF, Severity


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
UNKNOWN = ("?", "dim")
_INDEX = re.compile(r"\[[0-9]{1,6}\]$")

_SIGNS = {
    Severity.OK: OK,
    Severity.TRANSIENT: WAIT,
    Severity.WARNING: WARN,
    Severity.CRITICAL: BAD,
    Severity.INACTIVE: DONE,
}
SIGNS = {word: _SIGNS[severity] for word, severity in SEVERITY_OF.items()}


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


def bar(percent: float, width: int = 10) -> Styled:
    """A small bar with its percentage."""
    if percent < 0:
        return Styled("")
    return Styled(f"{_filled(percent / 100, width)} {percent:>3.0f}%", level_style(percent))


def level_style(percent: float) -> str:
    """The colour of a load."""
    return "red" if percent >= 90 else "yellow" if percent >= 70 else "green"


def hertz(mhz: float) -> str:
    """An amount of CPU."""
    return _amount(mhz, 1000, ("MHz", "GHz", "THz"))


def megabytes(mb: float) -> str:
    """An amount of memory."""
    return _amount(mb, 1024, ("MiB", "GiB", "TiB"))


def _amount(number: float, step: int, units: tuple[str, str, str]) -> str:
    power = (number >= 1000) + (number >= 1000 * step)
    has_fraction = number / step**power < 100 if power else 0 < number < 10
    return f"{number / step**power:.{int(has_fraction)}f} {units[power]}"


def progress(part: int, whole: int, width: int = 10) -> Styled:
    """A small bar for how many of those that are wanted."""
    text, style = share(part, whole)
    return Styled(f"{_filled(part / whole if whole else 1, width)} {text}", style)


def _filled(part: float, width: int) -> str:
    """Full blocks would run into those of the next row, and look empty under the cursor."""
    return ("■" * round(width * min(part, 1))).ljust(width, "·")


#: higher ones would run into the line above.
_LEVELS = "▁▂▃▄▅▆"


def trend(values: Sequence[float], width: int, top: float = 0) -> str:
    """The last values as small columns, from 0 to `top`, or else between the lowest and the highest of them."""
    shown = values[-width:]
    low, high = min(shown, default=0), max(shown, default=0)
    low, high = (0, max(high, top)) if top else (low, high)
    return "".join(_LEVELS[round((len(_LEVELS) - 1) * (value - low) / max(1, high - low))] for value in shown)


def fit(text: str, width: int, *, right: bool = False) -> str:
    """The text in exactly this many cells; an ellipsis says that something is missing."""
    if cell_len(text) > width:
        # only their index tells the allocations of a group apart
        index = found[0] if width > 12 and (found := _INDEX.search(text)) else ""
        text = f"{set_cell_size(text, width - 1 - len(index))}…{index}" if width > 0 else ""
    gap = " " * (width - cell_len(text))
    return gap + text if right else text + gap


def fit_with_namespace(name: str, namespace: str, width: int) -> str:
    """As `web@shop`. A long name gives way, so that the namespace keeps up to half of the width."""
    suffix = fit(f"@{clean(namespace)}", max(width // 2, width - cell_len(name))).rstrip()
    return fit(fit(name, max(0, width - cell_len(suffix))).rstrip() + suffix, width)


def pattern_of(search: str) -> re.Pattern[str]:
    """What was typed as a regular expression, if it is one; else as plain text."""
    try:
        return re.compile(search, re.IGNORECASE)
    except re.error:
        return re.compile(re.escape(search), re.IGNORECASE)
