"""Which nodes have a job's history, how their parts merge, and which events a chart marks. Pure."""

from collections import Counter
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from daemon.api.usage import TaskHistory, UsageMark, UsagePoint, UsageSeries
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.monitoring.failure import Failure
from daemon.model.monitoring.usage import Bucket
from daemon.state.state import State


def time_of_day(state: State, time_ns: int) -> int:
    """A time of the state in seconds since 1970."""
    return state.calendar.day_ns(time_ns) // NS_PER_S


def began(state: State, job: Job, alloc_id: str = "") -> int:
    """A time before which the job or the allocation has no history; 0 if that is not known any more."""
    alloc = state.alloc(alloc_id) if len(alloc_id) == 36 else None
    if alloc is not None and (alloc.namespace, alloc.job_id) == job.key:
        return time_of_day(state, alloc.create_time_ns)
    first = state.job_version(*job.key, 0)
    return time_of_day(state, first.submit_time_ns) if first else 0


def failures_of(state: State, job: Job, alloc: str = "") -> list[Failure]:
    """Those of a job or a launch, in the allocations with this prefix."""
    row = state.table("failures").get((job.namespace, job.parent_id or job.id))
    return [
        each
        for each in (row.failures if row else ())
        if each.alloc_id.startswith(alloc) and (not job.parent_id or each.launch_id == job.id)
    ]


def nodes_of(state: State, job: Job, since: int, alloc: str = "") -> list[str]:
    """The nodes on which the job or its launches may have run since then. `alloc`: an id or its prefix."""
    children = state.children(*job.key)
    found = {
        each.node_id
        for job_id in (
            job.id,
            *(children.ids if children else ()),
            *(run.id for run in state.runs_of(*job.key)),
        )
        for each in state.allocs_by_job(job.namespace, job_id, brief=True)
        if each.id.startswith(alloc)
        and (not each.client_terminal or time_of_day(state, each.modify_time_ns) >= since)
    }
    former = state.table("former_nodes").get((job.namespace, job.parent_id or job.id))
    if former and not (alloc and found):
        found |= {node_id for node_id, ended in former.nodes.items() if ended >= since}
    return sorted(found)


def merged(one: TaskHistory, other: TaskHistory | None) -> TaskHistory:
    """The history of a task on the nodes of both."""
    if other is None:
        return one
    return replace(
        one,
        allocations=one.allocations + other.allocations,
        first=min(one.first, other.first),
        last=max(one.last, other.last),
        buckets=other.buckets | {at: each.merged(other.buckets.get(at)) for at, each in one.buckets.items()},
        cpu_seconds=Counter(one.cpu_seconds) + Counter(other.cpu_seconds),
        kernel_peak_kib=max(one.kernel_peak_kib, other.kernel_peak_kib),
        oom_kib=max(one.oom_kib, other.oom_kib),
        lacks_final_peak=one.lacks_final_peak or other.lacks_final_peak,
    )


def series(task: TaskHistory) -> UsageSeries:
    """The history with averages in place of sums."""
    points = tuple(_point(*each) for each in sorted(task.buckets.items()))
    return UsageSeries(group=task.group, task=task.task, allocations=task.allocations, points=points)


def _point(time: int, bucket: Bucket) -> UsagePoint:
    seconds = max(1, bucket.seconds)
    return UsagePoint(
        time=time,
        seconds=bucket.seconds,
        cpu=round(bucket.cpu / seconds),
        cpu_peak=bucket.cpu_peak,
        cpu_reserved=bucket.cpu_reserved,
        cpu_limit=bucket.cpu_limit,
        throttled_percent=round(bucket.throttled / seconds) / 10,
        throttled_peak_percent=bucket.throttled_peak / 10,
        memory=(bucket.memory // seconds if bucket.seconds else bucket.memory_peak) << 10,
        memory_peak=bucket.memory_peak << 10,
        memory_reserved=bucket.memory_reserved_mb << 20,
        memory_limit=bucket.memory_limit_mb << 20,
    )


def deployment_marks(state: State, job: Job) -> Iterator[UsageMark]:
    """From the job's versions, which outlast its deployments."""
    for each in reversed(state.job_versions(*job.key)):
        if not each.stop:
            yield UsageMark(
                time=time_of_day(state, each.submit_time_ns),
                kind="deployment",
                text=f"version {each.version}",
            )


def failure_marks(failures: Iterable[Failure], *, with_first: bool) -> Iterator[UsageMark]:
    """`with_first`: also the first of repeated failures, whose allocation and node are not known."""
    for each in failures:
        for time_ns in {each.last_ns, each.first_ns if with_first else each.last_ns}:
            text = each.message or each.cause
            yield UsageMark(
                time=time_ns // NS_PER_S, kind="failure", text=text, group=each.group, task=each.task
            )
