"""Admission: while the leader has too much to do, it refuses new work with "busy, retry after".

Theory: three queues can grow: evaluations in the broker, launched jobs that wait for their turn, and proposals that
wait for the disk. Each queue has a limit. Beyond it, the leader refuses a request before anything is written, and says
when to try again. Accepted work is never dropped. For requests that stop work, the limits are twice as high.
"""

from collections.abc import Callable

import msgspec

from daemon.model.errors import Unavailable

RETRY_MIN_S = 0.5
RETRY_MAX_S = 30.0


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Bounds of the leader's queues."""

    evaluations: int = 20_000
    launches: int = 100_000
    #: proposals that wait for the disk.
    proposals: int = 3_000
    #: evaluations per second, an assumption from which the time of the next try is computed.
    drain_per_s: float = 1_000.0


class Load(msgspec.Struct, frozen=True, kw_only=True):
    """How full these queues are."""

    evaluations: int = 0
    launches: int = 0
    proposals: int = 0


class Admission:
    """Every write that creates work asks this first."""

    def __init__(self, limits: Limits, load: Callable[[], Load]) -> None:
        self._limits = limits
        self._load = load
        self.refused = 0

    def check(self, what: str, *, stopping: bool = False) -> None:
        """Raises Unavailable, with retry_after_s, when the leader is busy."""
        load, limits = self._load(), self._limits
        room = 2 if stopping else 1
        for count, limit, words in (
            (load.evaluations, limits.evaluations, "evaluations wait for a worker"),
            (load.launches, limits.launches, "launched jobs are queued"),
            (load.proposals, limits.proposals, "writes wait for the disk"),
        ):
            if count >= limit * room:
                self.refused += 1
                over = count - limit * room + limit * 0.05
                after_s = round(min(RETRY_MAX_S, max(RETRY_MIN_S, over / limits.drain_per_s)), 1)
                raise Unavailable(
                    f"busy: {count} {words}, {limit * room} at most; {what} was not accepted, "
                    f"try again in {after_s:g} s",
                    retry_after_s=after_s,
                    busy=True,
                )
