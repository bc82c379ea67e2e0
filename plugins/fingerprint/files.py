"""Reads the kernel's small text files. A missing file means that the value is not known."""

from pathlib import Path
from typing import Any

from plugins.fingerprint.base import ProbeContext


def text_of(path: Path) -> str:
    """The content without surrounding white space; "" when the file cannot be read."""
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def number_of(path: Path) -> int:
    """The whole number in a file; 0 when there is none."""
    text = text_of(path)
    return int(text) if text.lstrip("-").isdecimal() else 0


def cpu_list(text: str) -> set[int]:
    """The numbers in a kernel list such as `0-3,8`. Parts that cannot be parsed are left out."""
    found: set[int] = set()
    for part in text.split(","):
        first, dash, last = part.strip().partition("-")
        if first.isdecimal() and (last if dash else first).isdecimal():
            found.update(range(int(first), int(last if dash else first) + 1))
    return found


def override(context: ProbeContext, key: str) -> int:
    """A number from the agent's configuration; 0 when it is not set. Raises ValueError with the key."""
    value: Any = context.overrides.get(key) or 0
    try:
        return int(value)
    except (TypeError, ValueError) as error:
        raise ValueError(f"client setting {key}: expected a whole number, found {value!r}") from error
