"""Turns the readings of a task's counters into buckets. Pure.

Theory: a spike of memory between two readings raises the kernel's high-water mark. That mark includes the page cache,
which a task does not need, so the spike is the new mark less the cache.
"""

from array import array
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from daemon.model.monitoring.usage import MINUTE_S, Bucket, Window
from plugins.driver import ExitResult, TaskStats

INTERVAL_S = 15
#: readings in the curve of a run: half an hour.
_CURVE_MAX = 120


class Key(NamedTuple):
    """One task of one allocation. The default is the node itself."""

    namespace: str = ""
    job_id: str = ""
    launch_id: str = ""
    created: int = 0
    alloc_id: str = ""
    task_group: str = ""
    task: str = ""


@dataclass(slots=True)
class Unwritten:
    """What the file lacks about one key."""

    minutes: dict[int, Bucket] = field(default_factory=dict)
    kernel_peak_kib: int = 0
    oom_kib: int = 0
    lacks_final_peak: bool = False
    #: kind of exit -> the curve of the last run that ended so. A crash loop therefore stores one curve.
    curves: dict[str, Sequence[int]] = field(default_factory=dict)

    def add(self, time: int, bucket: Bucket) -> None:
        minute = time - time % MINUTE_S
        self.minutes[minute] = bucket.merged(self.minutes.get(minute))

    def absorb(self, older: Unwritten) -> None:
        """Take back what could not be written."""
        for time, bucket in older.minutes.items():
            self.add(time, bucket)
        self.kernel_peak_kib = max(self.kernel_peak_kib, older.kernel_peak_kib)
        self.oom_kib = max(self.oom_kib, older.oom_kib)
        self.lacks_final_peak |= older.lacks_final_peak
        self.curves = older.curves | self.curves


class Run:
    """One run of a task. `now_s` is monotonic, and `time` is the time of day."""

    def __init__(self, key: Key, size: Bucket, now_s: float, *, is_new: bool) -> None:
        """`size` has the reservations and limits. `is_new`: the counters have just started at zero."""
        self.key = key
        self.size = size
        self.due_s = int(now_s) + 1
        #: the count of OOM kills that the task's runner was told last.
        self.told_oom_kills = 0
        self._started_s = now_s if is_new else float("-inf")
        self._read_s = now_s
        self._last = TaskStats(timestamp_ns=0) if is_new else None
        #: time, memory and peak of each reading.
        self._curve = array("q")

    def plan(self, now_s: float) -> None:
        """Set `due_s`. Young tasks are read often, so that an early crash has a curve; all others at the same time."""
        age_s = now_s - self._started_s
        interval_s = 1 if age_s < 20 else 5 if age_s < 120 else INTERVAL_S
        self.due_s = (int(now_s) // interval_s + 1) * interval_s

    def read(self, stats: TaskStats, now_s: float, time: int, core_mhz: int, into: Unwritten) -> None:
        """Record the usage since the last reading."""
        last, span_ns = self._last or stats, max(1.0, now_s - self._read_s) * 1e9
        seconds = round(span_ns / 1e9) if self._last else 0
        cpu = round(core_mhz * cores_used(last, stats, span_ns))
        throttled = min(1000, round(1000 * max(0, stats.cpu_throttled_ns - last.cpu_throttled_ns) / span_ns))
        memory = stats.memory_rss_bytes >> 10
        peak = max(memory, _spike_kib(last, stats.memory_max_usage_bytes, stats.memory_cache_bytes))
        sums = seconds, cpu * seconds, throttled * seconds, memory * seconds
        into.add(time, Bucket(*sums, cpu, throttled, peak, *self.size[-4:]))
        into.kernel_peak_kib = max(into.kernel_peak_kib, stats.memory_max_usage_bytes >> 10)
        self._last, self._read_s = stats, now_s
        self._curve.extend((time, memory, peak))
        del self._curve[: -3 * _CURVE_MAX]

    def end(self, result: ExitResult, time: int, into: Unwritten) -> None:
        """Record the peak since the last reading, and the curve."""
        last = self._last or TaskStats(timestamp_ns=0)
        memory = last.memory_rss_bytes >> 10
        peak = max(memory, _spike_kib(last, result.memory_peak_bytes, 0))
        if result.oom_killed:
            # the kernel has dropped the cache before it killed the task
            peak = max(peak, result.memory_peak_bytes >> 10 or self.size.memory_limit_mb << 10)
            into.oom_kib = max(into.oom_kib, peak)
        into.lacks_final_peak |= result.successful and not result.memory_peak_bytes
        if peak:
            into.add(time, self.size._replace(memory_peak=peak))
            into.kernel_peak_kib = max(into.kernel_peak_kib, result.memory_peak_bytes >> 10)
            kind = f"{result.exit_code} {result.signal} {result.oom_killed:d}"
            into.curves[kind] = [*self._curve, time, memory, peak]


def cores_used(last: TaskStats, stats: TaskStats, span_ns: float) -> float:
    """Between two readings. Some drivers report only a percentage."""
    used_ns = max(0, stats.cpu_total_ns - last.cpu_total_ns)
    return used_ns / span_ns if stats.cpu_total_ns else stats.cpu_percent / 100


def _spike_kib(last: TaskStats, mark_bytes: int, cache_bytes: int) -> int:
    has_risen = mark_bytes > last.memory_max_usage_bytes
    return (mark_bytes - max(last.memory_cache_bytes, cache_bytes)) >> 10 if has_risen else 0


def curve_buckets(curve: Sequence[int], size: Bucket) -> tuple[Window, dict[int, Bucket]]:
    """A run's curve in equal steps. Each reading also stands for the time since the one before it."""
    end = curve[-3]
    # the clock may have been set during the run
    readings = zip(curve[::3], curve[1::3], curve[2::3], strict=True)
    kept = [each for each in readings if 0 <= end - each[0] <= _CURVE_MAX * INTERVAL_S]
    before = min(kept)[0]
    step = 1 if end - before <= _CURVE_MAX else INTERVAL_S
    buckets: dict[int, Bucket] = {}
    for time, memory, peak in kept:
        bucket = Bucket(1, 0, 0, memory, 0, 0, peak, *size[-4:])
        for at in range(min(before // step + 1, time // step) * step, time + 1, step):
            buckets[at] = bucket.merged(buckets.get(at))
        before = time
    return Window(min(buckets), max(buckets) + step, step), buckets
