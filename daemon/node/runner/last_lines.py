"""The last lines that a task wrote to standard error, as text that is safe to display.

Theory: these lines are part of the event of a failure, and reach the servers and users' terminals. So there are only a
few, and they cannot control a terminal: escape sequences are removed, and other non-printable characters become spaces.
A short output is quoted with its first lines too, because Node.js and Java print an error before its details.
"""

import re
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from daemon.model.wording import many
from daemon.node.serve.logs import LogReader, Place

LINES_MAX = 10
CHARS_MAX = 1000
#: a character has at most four bytes; the rest leaves space for escape sequences.
_BYTES = 8 * CHARS_MAX
#: colours and cursor movements; titles and links, which end with BEL or ESC \\.
_ESCAPES = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?)")


def end(root: Path, task: str) -> Place:
    """The current end of the task's standard error. `root`: the allocation's directory. Blocking."""
    with closing(LogReader(root, task, "stderr")) as reader:
        return reader.end()


def read(root: Path, task: str, after: Place | None, redact: Callable[[str], str] | None = None) -> str:
    """The last lines that were written after a place in the log. `redact` removes secrets. Blocking."""
    with closing(LogReader(root, task, "stderr")) as reader:
        start_of_log = Place(-1, 0)
        data = reader.last(_BYTES, after or start_of_log)
    is_whole = len(data) < _BYTES
    if redact is None:
        return readable(data, is_whole=is_whole)
    # Only a whole secret is recognised. So redact before `readable` changes the lines, and drop a first line whose
    # beginning may have been cut off.
    if not is_whole:
        data = data.partition(b"\n")[2]
    return readable(redact(_ESCAPES.sub("", data.decode(errors="replace"))).encode(), is_whole=is_whole)


def readable(data: bytes, *, is_whole: bool = False) -> str:
    """The last lines of some output and, if it `is_whole`, its first ones."""
    text = _ESCAPES.sub("", data.decode(errors="replace"))
    lines = [
        "".join(c if c.isprintable() else " " for c in line).rstrip() for line in re.split("[\r\n]+", text)
    ]
    lines = [line[:CHARS_MAX] for line in lines if line]
    last = _fitting(lines[::-1])[::-1]
    earlier = lines[: len(lines) - len(last)] if is_whole else []
    first = _fitting(earlier)
    gap = [f"[{many(len(earlier) - len(first), 'line')} left out]"] if first != earlier else []
    return "\n".join([*first, *gap, *last])


def _fitting(lines: list[str]) -> list[str]:
    """As many of the first ones as the limits allow."""
    kept = lines[:LINES_MAX]
    while sum(map(len, kept)) > CHARS_MAX:
        kept.pop()
    return kept
