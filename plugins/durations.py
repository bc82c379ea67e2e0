"""Parses and prints Go's durations (`90s`, `1h30m`, `1.5h`). Pure.

Job files, drivers, templates and the command line each accept their own units and numbers, and word their own errors.
"""

import re
from collections.abc import Collection
lazy from decimal import Decimal

UNITS_NS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,
    "μs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
    "d": 86_400_000_000_000,
}
#: a unit comes before those that it begins with.
GO_UNITS = ("ns", "us", "µs", "μs", "ms", "s", "m", "h")
_DRIVER_UNITS = ("ns", "us", "µs", "ms", "s", "m", "h")
#: the largest int64 of nanoseconds: about 292 years.
MAX_NS = 2**63 - 1
#: a longer text is not a duration.
LENGTH_MAX = 1000


def _terms(text: str, number: str, units: Collection[str]) -> list[tuple[str, str]]:
    """The numbers with their units; none, unless the whole text consists of them."""
    term = f"({number})({'|'.join(units)})"
    # a search in a text that does not match would try every start
    is_duration = len(text) <= LENGTH_MAX and re.fullmatch(f"(?:{term})+", text)
    return re.findall(term, text) if is_duration else []


def seconds_of(text: str, units: Collection[str] = _DRIVER_UNITS) -> float | None:
    """The seconds of a duration without a sign; None when the text is not one."""
    terms = _terms(text, r"\d+(?:\.\d+)?", units)
    return sum(float(number) * (UNITS_NS[unit] / 1e9) for number, unit in terms) if terms else None


def nanoseconds_of(text: str, number: str = r"\d+(?:\.\d*)?|\.\d+") -> int | None:
    """The exact length of a duration such as `-1h30m` or `0`; None when the text is not one."""
    rest = text[1:] if text.startswith(("+", "-")) else text
    terms = _terms(rest, number, GO_UNITS)
    if not terms and rest != "0":
        return None
    total = int(sum(Decimal(amount) * UNITS_NS[unit] for amount, unit in terms))
    return -total if text.startswith("-") else total


def parse_duration(text: str) -> int:
    """The nanoseconds of a duration in a file or a request.

    Raises: ValueError with a suggestion.
    """
    ns = nanoseconds_of(text.strip())
    if ns is None:
        unit = ": a unit is missing" if re.fullmatch(r"[-+]?\d+(\.\d+)?", text.strip()) else ""
        raise ValueError(f'{text!r} is not a duration{unit}; write for example "30s", "5m" or "1h30m"')
    if abs(ns) > MAX_NS:
        raise ValueError(f"{text!r} is too long a duration")
    return ns


def format_duration(ns: int) -> str:
    """A duration in Go's notation: `1h30m0s`, `1.5s`, `15ms`, `0s`."""
    if ns < 0:
        return "-" + format_duration(-ns)
    if ns == 0:
        return "0s"
    if ns < 1_000_000_000:
        unit, size = ("ns", 1) if ns < 1_000 else ("µs", 1_000) if ns < 1_000_000 else ("ms", 1_000_000)
        return f"{_number(ns, size)}{unit}"
    hours, rest = divmod(ns, UNITS_NS["h"])
    minutes, rest = divmod(rest, UNITS_NS["m"])
    text = f"{_number(rest, UNITS_NS['s'])}s"
    if hours or minutes:
        text = f"{minutes}m{text}"
    return f"{hours}h{text}" if hours else text


def _number(value: int, size: int) -> str:
    whole, rest = divmod(value, size)
    if not rest:
        return str(whole)
    return f"{whole}." + str(rest).rjust(len(str(size)) - 1, "0").rstrip("0")
