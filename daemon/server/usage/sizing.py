"""Proposes `cpu` and `memory` for a task. Pure.

Theory: too little CPU slows a task down, so a percentile is enough. Too little memory kills it, so the peak counts,
and memory is lowered only when no higher peak can have been missed.
"""

from collections.abc import Mapping, Sequence
from functools import reduce
from math import ceil

from daemon.api.usage import Recommendation, TaskHistory, TaskSize
from daemon.model.job import Task
from daemon.model.monitoring.failure import Failure
from daemon.model.monitoring.usage import DAY_S, Bucket

_HEADROOM, _AFTER_OOM = 1.2, 1.5
#: a smaller change is not worth a deployment. It is less than the headroom, so the peak still fits.
_TOLERANCE = 0.1
_CPU_UNIT, _MEMORY_UNIT_MB = 10, 16
#: thousandths of the time.
_THROTTLED_MAX = 10


def recommend(
    task: Task,
    history: TaskHistory,
    failures: Sequence[Failure],
    count: int,
    *,
    is_complete: bool,
    ends: bool,
) -> Recommendation:
    """`failures`: of this task. `is_complete`: every node has sent its whole history. `ends`: it is no service."""
    has = task.resources
    total = reduce(Bucket.merged, history.buckets.values(), Bucket())
    kills = (each.memory_peak_bytes or each.memory_limit_bytes for each in failures if each.cause == "oom")
    oom_kib = max(history.oom_kib, max(kills, default=0) >> 10)
    peak_kib, p95 = max(total.memory_peak, oom_kib), _percentile(history.cpu_seconds, 0.95)
    notes = []
    if not history.buckets:
        notes.append("it has no usage history")
    elif history.last - history.first < DAY_S:
        notes.append("the history covers less than a day, and may lack the busiest hours")

    cpu = _sized(p95 * _HEADROOM, _CPU_UNIT, has.cpu) if total.seconds and not has.cores else has.cpu
    if cpu < has.cpu and total.throttled > _THROTTLED_MAX * total.seconds:
        cpu = has.cpu
        notes.append("cpu is not lowered, because the task was throttled")

    memory = has.memory_mb
    if peak_kib:
        memory = _sized(max(peak_kib * _HEADROOM, oom_kib * _AFTER_OOM) / 1024, _MEMORY_UNIT_MB, memory)
    if oom_kib:
        notes.append(f"it was OOM-killed at {round(oom_kib / 1024)} MiB, so its real need is not known")
    floor_mb, why = _memory_floor(history, failures, has.memory_mb, is_complete, ends)
    if memory < floor_mb:
        memory = floor_mb
        notes.append(why)
    if memory > has.memory_mb and task.config.get("memory_hard_limit"):
        notes.append("memory_hard_limit in its config must be at least the new memory")

    memory_max = max(has.memory_max_mb, memory) if has.memory_max_mb > 0 else has.memory_max_mb
    return Recommendation(
        group=history.group,
        task=task.name,
        count=count,
        current=TaskSize(cpu=has.cpu, memory=has.memory_mb, memory_max=has.memory_max_mb),
        proposed=TaskSize(cpu=cpu, memory=memory, memory_max=memory_max),
        freed_cpu=(has.cpu - cpu) * count,
        freed_memory_mb=(has.memory_mb - memory) * count,
        allocations=history.allocations,
        seconds=total.seconds,
        cpu_p95=p95,
        memory_peak=peak_kib << 10,
        notes=tuple(notes),
    )


def _memory_floor(
    history: TaskHistory, failures: Sequence[Failure], current_mb: int, is_complete: bool, ends: bool
) -> tuple[int, str]:
    """How far memory may be lowered, and why."""
    if not is_complete:
        return current_mb, "memory is not lowered, because a part of the history is missing"
    is_brief = ends or history.last - history.first < DAY_S
    if is_brief and sum(each.count for each in failures if each.cause == "exit") >= history.allocations > 0:
        return (
            current_mb,
            "memory is not lowered, because its runs may have failed before they reached their peak",
        )
    if not history.kernel_peak_kib:
        return current_mb, "memory is not lowered, because its driver or kernel does not report short spikes"
    if ends and history.lacks_final_peak:
        return (
            current_mb,
            "memory is not lowered, because its driver does not report the peak of a run's last seconds",
        )
    # the cache fills whatever memory there is, so it is no reason to propose more
    mark_mb = max([history.kernel_peak_kib << 10, *(each.memory_peak_bytes for each in failures)]) / 2**20
    why = f"with the page cache, which can hide a spike, it has used {ceil(mark_mb)} MiB"
    return min(current_mb, _sized(mark_mb, _MEMORY_UNIT_MB, current_mb)), why


def _sized(wanted: float, unit: int, current: int) -> int:
    rounded = max(1, ceil(wanted / unit)) * unit
    return current if (1 - _TOLERANCE) * wanted <= current <= (1 + _TOLERANCE) * rounded else rounded


def _percentile(weights: Mapping[int, int], share: float) -> int:
    left = share * sum(weights.values())
    for value, weight in sorted(weights.items()):
        left -= weight
        if left <= 0:
            return value
    return 0
