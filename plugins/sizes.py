"""Parses and prints numbers of bytes (`64m`, `1.5GiB`). Pure."""

import re
lazy from decimal import Decimal

_PREFIXES = "KMGTP"
_SIZE = re.compile(
    rf"(?P<number>[0-9]{{1,20}}(?:\.[0-9]{{1,9}})?)\s*(?:(?P<prefix>[{_PREFIXES}])(?P<binary>I)?)?B?"
)


def bytes_of(text: str, *, is_decimal: bool = False) -> int | None:
    """The bytes of a size; None when the text is not one.

    1 KiB is always 1024 bytes. So is 1 KB, as in Docker, unless `is_decimal`.
    """
    found = _SIZE.fullmatch(text.strip().upper())
    if found is None:
        return None
    base = 1000 if is_decimal and not found["binary"] else 1024
    exponent = _PREFIXES.index(found["prefix"]) + 1 if found["prefix"] else 0
    return int(Decimal(found["number"]) * base**exponent)


def size(count: float) -> str:
    """Bytes in binary units: `1.5 MiB`."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if abs(count) < 1024:
            return f"{int(count)} {unit}" if unit == "B" else f"{count:.1f} {unit}"
        count /= 1024
    return f"{count:.1f} TiB"
