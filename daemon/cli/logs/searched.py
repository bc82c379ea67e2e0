"""Reads and prints the result of a search on the nodes."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

from daemon.api.log_search import LOG_SEARCH, SEARCH_SILENCE_S, GapCause, LogFrame
from daemon.cli.connection.session import Session
from daemon.cli.logs.merged import TASK_COLORS, timestamp
from daemon.cli.terminal.text import clean, paint
from daemon.model.base import decode
from daemon.model.errors import DeadlineExceeded, Unavailable
from daemon.model.monitoring.log_lines import only_colours


def frames(session: Session, **fields: Any) -> Iterator[LogFrame]:
    """`fields`: those of a LogSearchRequest. Raises: EncampError."""
    with session.stream(LOG_SEARCH, **fields) as stream:
        try:
            while (data := stream.recv(SEARCH_SILENCE_S)) is not None:
                yield decode(data, LogFrame)
        except TimeoutError:
            raise DeadlineExceeded(f"the server has sent nothing for {SEARCH_SILENCE_S:g} s") from None


def show(session: Session, result: Iterable[LogFrame], *, timestamps: bool) -> int:
    """Print the lines, and warn of each gap. Returns the number of logs.

    Raises: Unavailable, if that of a current allocation could not be read.
    """
    console = session.console
    labels: dict[tuple[str, str], bytes] = {}
    logs, is_incomplete = 0, False

    @lru_cache(2)
    def stamp(time_ns: int, kind: str) -> bytes:
        return f"{paint(timestamp(time_ns), 'yellow', console.color and kind == 'stderr')} ".encode()

    for frame in result:
        for gap in frame.gaps:
            before = f" from before {timestamp(gap.before_ns)}" if gap.before_ns else ""
            console.warn(clean(f"gap: {gap.message}{before}"))
            is_incomplete |= gap.cause is GapCause.UNREADABLE
        parts = []
        for time_ns, alloc_id, task, kind, data in frame.lines:
            if (alloc_id, task) not in labels:
                color = TASK_COLORS[len(labels) % len(TASK_COLORS)]
                labels[alloc_id, task] = f"{paint(f'{alloc_id[:8]}/{task}', color, console.color)} ".encode()
            parts += [stamp(time_ns, kind) if timestamps else b"", labels[alloc_id, task], data, b"\n"]
        if text := b"".join(parts):
            console.write_bytes(only_colours(text) if console.is_terminal else text)
        logs += frame.searched_logs or 0
    if is_incomplete:
        raise Unavailable("the logs are incomplete: some could not be read")
    return logs
