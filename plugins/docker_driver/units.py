"""Parses the short notations in docker settings: durations (`1h30m`) and sizes (`64m`). Pure."""

from plugins.durations import seconds_of
from plugins.sizes import bytes_of


def duration_s(text: str) -> float:
    """Seconds of a duration such as `3m` or `1h30m`. Raises ValueError."""
    total = 0.0 if text == "0" else seconds_of(text)
    if total is None:
        raise ValueError(f'expected a duration such as "30s" or "5m", found {text!r}')
    return total


def size_bytes(text: str) -> int:
    """Bytes of a size such as `64m` or `1g`. Raises ValueError."""
    count = bytes_of(text)
    if count is None:
        raise ValueError(f'expected a size such as "64m", found {text!r}')
    return count
