"""Merges the pages of several logs in the order of time, forwards or backwards.

Theory: each log has a next time: that of its next line, or else the time up to which its node has searched. The log
whose next time comes first gives its line, or is asked for a page. So every log has been searched up to the last line
given, and few of the logs that ended before the newest lines are asked at all.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from dataclasses import dataclass, field

from daemon.api.log_search import LogLine
from daemon.model.monitoring.log_lines import TimedLine
from daemon.server.endpoints.log_search.choice import Log

_PAGES_AT_ONCE = 16
_BATCH_LINES = 2000
_BATCH_BYTES = 256 * 1024


@dataclass(eq=False, slots=True)
class Cursor:
    """How far one log has been read."""

    log: Log
    #: earlier lines are left out.
    since_ns: int = 0
    reached_ns: int = 0
    waiting: deque[TimedLine] = field(default_factory=deque)
    place: tuple[int, int] | None = None
    #: where the first page began.
    began: tuple[int, int] | None = None
    #: no more pages are to be asked for.
    is_done: bool = False

    @property
    def next_ns(self) -> int:
        return self.waiting[0][0] if self.waiting else self.reached_ns

    @property
    def has_more(self) -> bool:
        return bool(self.waiting) or not self.is_done


async def merged(
    cursors: Iterable[Cursor], fill: Callable[[Cursor], Awaitable[None]], *, backwards: bool
) -> AsyncGenerator[list[LogLine]]:
    """Batches of lines; one that may be empty comes before each wait. `fill` reads the next page of a log."""
    sign = -1 if backwards else 1
    # at equal times, the order of the logs is the same in both directions
    heap = [
        (sign * cursor.next_ns, sign * at, cursor) for at, cursor in enumerate(cursors) if cursor.has_more
    ]
    heapq.heapify(heap)
    while heap:
        batch: list[LogLine] = []
        room = _BATCH_BYTES
        while heap and heap[0][2].waiting and room > 0 and len(batch) < _BATCH_LINES:
            _, rank, cursor = heapq.heappop(heap)
            time_ns, data = cursor.waiting.popleft()
            batch.append(LogLine(time_ns, *cursor.log.key, data))
            room -= len(data)
            if cursor.has_more:
                heapq.heappush(heap, (sign * cursor.next_ns, rank, cursor))
        yield batch
        empty: list[tuple[int, int, Cursor]] = []
        while heap and not heap[0][2].waiting and len(empty) < _PAGES_AT_ONCE:
            empty.append(heapq.heappop(heap))
        await asyncio.gather(asyncio.sleep(0), *(fill(cursor) for _, _, cursor in empty))
        for _, rank, cursor in empty:
            if cursor.has_more:
                heapq.heappush(heap, (sign * cursor.next_ns, rank, cursor))
