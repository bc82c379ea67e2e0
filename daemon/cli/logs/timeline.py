"""Merges the lines of several logs in the order of their times. Pure.

Theory: the oldest waiting line is shown when no log can still bring an older one: each other log has a line waiting,
has ended, or has sent all that it has. In the last case its node may be about to send more, so lines wait for DELAY_S.
"""

import heapq
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

DELAY_S = 0.3
#: bytes of one log that may wait. Its stream is not read meanwhile, which slows its node down.
WAITING_MAX = 256 * 1024


@dataclass(eq=False, slots=True)
class Log[T]:
    """One log in a timeline."""

    owner: T
    #: (time, arrival, whole lines).
    waiting: deque[tuple[int, float, bytes]] = field(default_factory=deque)
    size: int = 0
    has_ended: bool = False
    #: its node has nothing more to send for now.
    is_idle: bool = False

    def add(self, time_ns: int, lines: bytes, now_s: float) -> None:
        """Add lines that were written at one time."""
        if lines:
            self.waiting.append((time_ns, now_s, lines))
            self.size += len(lines)

    @property
    def is_full(self) -> bool:
        """True when no more should be read."""
        return self.size >= WAITING_MAX


def due[T](logs: list[Log[T]], now_s: float) -> Iterator[tuple[T, bytes]]:
    """Remove and yield the lines that can be shown now. At equal times, the first log comes first."""
    empty = [log for log in logs if not log.waiting and not log.has_ended]
    if not all(log.is_idle for log in empty):
        return
    may_come, is_crowded = bool(empty), any(log.is_full for log in logs)
    heads = [(log.waiting[0][0], at) for at, log in enumerate(logs) if log.waiting]
    heapq.heapify(heads)
    while heads:
        log = logs[at := heads[0][1]]
        _, arrived_s, lines = log.waiting[0]
        if may_come and not is_crowded and now_s - arrived_s < DELAY_S:
            return
        log.waiting.popleft()
        log.size -= len(lines)
        yield log.owner, lines
        if log.waiting:
            heapq.heapreplace(heads, (log.waiting[0][0], at))
        elif log.has_ended or log.is_idle:
            may_come = may_come or not log.has_ended
            heapq.heappop(heads)
        else:
            return
