"""The units of the usage history. Times are seconds since 1970. Pure.

Theory: a bucket has only sums and maxima. So buckets merge in any order, across time, allocations and nodes, and a
peak survives at every resolution.
"""

from operator import add
from typing import NamedTuple

from daemon.model.base import Wire

MINUTE_S, QUARTER_S, DAY_S = 60, 900, 86400
#: resolution -> how long it is kept.
KEPT_S = {MINUTE_S: 2 * DAY_S, QUARTER_S: 30 * DAY_S}
HISTORY_S = KEPT_S[QUARTER_S]
#: the most tasks in a response with charts.
TASKS_MAX = 50
#: this many fields of a bucket are sums; the others are maxima.
SUMS = 4
_POINTS_MAX = 180
_PERIOD_MIN_S = 600
_STEPS_S = (60, 120, 300, 900, 1800, 3600, 7200, 14400)


class Bucket(NamedTuple):
    """The usage in a span of time: CPU in MHz, throttling in thousandths, memory in KiB. Sums are over `seconds`."""

    seconds: int = 0
    cpu: int = 0
    throttled: int = 0
    memory: int = 0
    cpu_peak: int = 0
    throttled_peak: int = 0
    memory_peak: int = 0
    cpu_reserved: int = 0
    #: 0: no limit.
    cpu_limit: int = 0
    memory_reserved_mb: int = 0
    memory_limit_mb: int = 0

    def merged(self, other: Bucket | None) -> Bucket:
        if other is None:
            return self
        return Bucket(*map(add, self[:SUMS], other), *map(max, self[SUMS:], other[SUMS:]))


class Window(NamedTuple):
    """The time of a chart. Both ends are multiples of the step; `until` is excluded."""

    since: int
    until: int
    step: int

    @classmethod
    def of(cls, since: int, until: int, now: int) -> Window:
        """The window around these times, with the finest step that is stored and fits a chart."""
        since = max(min(since, until - _PERIOD_MIN_S), until - HISTORY_S)
        finest = MINUTE_S if now - since <= KEPT_S[MINUTE_S] else QUARTER_S
        step = next(each for each in _STEPS_S if each >= finest and until - since <= each * _POINTS_MAX)
        return cls(since - since % step, until - until % step + step, step)


class FormerNodes(Wire, frozen=True, kw_only=True):
    """The nodes that have the history of a job's deleted allocations and launches."""

    namespace: str
    job_id: str
    #: node id -> a time of day by which the last of them had ended.
    nodes: dict[str, int] = {}


def route_series(route_id: str) -> str:
    """What stands for the job in the history of a route's requests. No job has a space in its id."""
    return f"route {route_id}"
