"""Turns readings of a task's CPU time into a percentage. Pure."""

#: several people may watch one task. A span between their readings could be too short to mean anything.
SPAN_MIN_NS = 10**9


class CpuRate:
    """The use since an earlier reading. The first one covers the time since the start, if that is known."""

    def __init__(self, started_ns: int | None = None) -> None:
        #: (time, CPU time) of up to two readings that are at least SPAN_MIN_NS apart.
        self._readings = [] if started_ns is None else [(started_ns, 0)]

    def percent(self, now_ns: int, total_ns: int) -> float:
        """The CPU usage, in percent of one core."""
        if not self._readings or now_ns - self._readings[-1][0] >= SPAN_MIN_NS:
            self._readings = [*self._readings[-1:], (now_ns, total_ns)]
        then_ns, before_ns = self._readings[0]
        return 100.0 * max(0, total_ns - before_ns) / (now_ns - then_ns) if now_ns > then_ns else 0.0
