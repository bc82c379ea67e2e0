"""Times and counts as text, for commands and notifications. Pure."""

lazy from collections.abc import Sequence
lazy from datetime import UTC, datetime, tzinfo


def iso(at_ns: int, zone: tzinfo | None = None) -> str:
    """A wall-clock time as ISO 8601 with its offset, by default in the local time zone; "" for 0."""
    if at_ns <= 0:
        return ""
    when = datetime.fromtimestamp(at_ns // 10**9, UTC).astimezone(zone)
    text = when.isoformat(timespec="seconds")
    return text.removesuffix("+00:00") + "Z" if text.endswith("+00:00") else text


def span(seconds: float) -> str:
    """A rounded duration: the two largest units, or only the largest when its value is 10 or more."""
    if seconds < 60:
        return f"{int(seconds)}s"
    for small, large, size, per in (("s", "m", 60, 60), ("m", "h", 3600, 60), ("h", "d", 86400, 24)):
        if seconds < size * 10 or large == "d":
            whole = int(seconds // size)
            rest = int(seconds % size // (size / per))
            return f"{whole}{large}{rest}{small}" if rest and whole < 10 else f"{whole}{large}"
        if seconds < size * (60 if large == "m" else 24):
            return f"{int(seconds // size)}{large}"
    return ""


def many(count: int, noun: str) -> str:
    """`1 node`, `3 nodes`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def some_names(names: Sequence[str]) -> str:
    return ", ".join(sorted(names)[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")
