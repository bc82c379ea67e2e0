"""The usage history of jobs and nodes, and the sizes that it suggests. Times and periods are in seconds. Pure."""

from typing import Literal

from daemon.api.access import InCluster, InNamespace, OwnNode, Servers, Target
from daemon.api.base import Answer, IdQuery, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.monitoring.usage import Bucket
from daemon.model.scheduling.scaling import AllocLoad


class PeriodQuery(IdQuery, frozen=True, kw_only=True):
    """`period`: how far to look back; 0 means a day for usage, and 30 days for recommendations."""

    period: int = 0


class UsageQuery(PeriodQuery, frozen=True, kw_only=True):
    """`until`: the end of the period; 0 means now."""

    until: int = 0


class JobUsageQuery(UsageQuery, frozen=True, kw_only=True):
    """The usage of a job and its launches, or of a part of them."""

    group: str = ""
    task: str = ""
    #: an id or its prefix. The allocation need not exist any more.
    alloc: str = ""


class FailureUsageQuery(IdQuery, frozen=True, kw_only=True):
    """The memory of one run in a job's failure history, which may outlast the job. `ended`: the failure's time."""

    alloc: str = ""
    task: str = ""
    ended: int = 0


class UsagePoint(Wire, frozen=True, kw_only=True):
    """The usage from `time` for one step: the average of one allocation, and the peak of any. A limit of 0 is none."""

    time: int
    #: how long all allocations together were measured.
    seconds: int = 0
    cpu: int = 0
    cpu_peak: int = 0
    cpu_reserved: int = 0
    cpu_limit: int = 0
    throttled_percent: float = 0.0
    throttled_peak_percent: float = 0.0
    memory: int = 0
    memory_peak: int = 0
    memory_reserved: int = 0
    memory_limit: int = 0


class UsageSeries(Wire, frozen=True, kw_only=True):
    """The points of one task or of a node, in MHz and bytes. Times without a measurement have no point."""

    group: str = ""
    task: str = ""
    allocations: int = 0
    points: tuple[UsagePoint, ...] = ()


class UsageMark(Wire, frozen=True, kw_only=True):
    """An event in a chart. Without a group or task, it concerns all."""

    time: int
    kind: Literal["deployment", "failure"]
    text: str
    group: str = ""
    task: str = ""


class MissingNode(Wire, frozen=True, kw_only=True):
    """A node whose history is missing from a response, or is incomplete."""

    id: str
    name: str
    reason: str


class UsageResponse(Answer, frozen=True, kw_only=True):
    """The history of CPU and memory usage."""

    since: int = 0
    until: int = 0
    step: int = 0
    series: tuple[UsageSeries, ...] = ()
    #: the job has more tasks than one response can have.
    truncated: bool = False
    marks: tuple[UsageMark, ...] = ()
    missing: tuple[MissingNode, ...] = ()


class TaskSize(Wire, frozen=True, kw_only=True):
    """The keys of a `resources` block, in MHz and MB."""

    cpu: int = 0
    memory: int = 0
    memory_max: int = 0


class Recommendation(Wire, frozen=True, kw_only=True):
    """The proposed size of one task, and the data on which it rests."""

    group: str
    task: str
    #: how many allocations the change affects.
    count: int = 0
    current: TaskSize = TaskSize()
    proposed: TaskSize = TaskSize()
    freed_cpu: int = 0
    freed_memory_mb: int = 0
    allocations: int = 0
    #: how long all allocations together were measured.
    seconds: int = 0
    cpu_p95: int = 0
    memory_peak: int = 0
    notes: tuple[str, ...] = ()


class RecommendResponse(Answer, frozen=True, kw_only=True):
    """The `cpu` and `memory` that the usage history suggests for each task of a job."""

    namespace: str = ""
    job_id: str = ""
    tasks: tuple[Recommendation, ...] = ()
    missing: tuple[MissingNode, ...] = ()


class ReadUsageRequest(IdQuery, frozen=True, kw_only=True):
    """A server asks a node for the history of a top-level job or, without one, of the node itself."""

    job_id: str = ""
    launch_id: str = ""
    #: the create index of the launch if one is named, else of the job. It excludes other jobs of the same name.
    created: int = 0
    group: str = ""
    task: str = ""
    alloc: str = ""
    #: the curve of the run that ended at about this time. `alloc` is a whole id then, so `created` is not needed.
    ended: int = 0
    since: int = 0
    until: int = 0
    #: 0: the node chooses it, and leaves out the time before its first measurement.
    step: int = 0
    #: all tasks, with their `cpu_seconds`.
    for_sizing: bool = False


class TaskHistory(Wire, frozen=True, kw_only=True):
    """The history of all allocations of one task."""

    group: str = ""
    task: str = ""
    allocations: int = 0
    first: int = 0
    last: int = 0
    buckets: dict[int, Bucket] = {}
    #: average MHz in a quarter of an hour -> for how many seconds.
    cpu_seconds: dict[int, int] = {}
    #: the kernel's high-water mark, which includes the page cache; 0: not known.
    kernel_peak_kib: int = 0
    #: the most memory with which it was OOM-killed.
    oom_kib: int = 0
    #: a run has succeeded without a report of its final high-water mark.
    lacks_final_peak: bool = False


class ReadUsageResponse(Answer, frozen=True, kw_only=True):
    """One node's part of a history."""

    since: int = 0
    until: int = 0
    step: int = 0
    tasks: tuple[TaskHistory, ...] = ()
    #: why it is incomplete.
    problem: str = ""


class ReportLoadRequest(Query, frozen=True, kw_only=True):
    """For autoscaling: the loads of a node's allocations, by id."""

    node_id: str
    secret_id: str
    loads: dict[str, AllocLoad] = {}


class ReportLoadResponse(Answer, frozen=True, kw_only=True):
    """When the next report is due."""

    interval_s: float


# fmt: off
NODE_REPORT_LOAD = Operation(
    "Node.ReportLoad", ReportLoadRequest, ReportLoadResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
JOB_USAGE = Operation(
    "Job.Usage", JobUsageQuery, UsageResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/usage")
FAILURE_USAGE = Operation(
    "Job.FailureUsage", FailureUsageQuery, UsageResponse, Kind.READ,
    needs=InNamespace("read-job"), http="GET /v1/job/{id}/failure-usage")
JOB_RECOMMEND = Operation(
    "Job.Recommend", PeriodQuery, RecommendResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/job/{id}/recommend")
NODE_USAGE = Operation(
    "Node.Usage", UsageQuery, UsageResponse, Kind.READ,
    needs=InCluster("node:read", of=Target("node")), http="GET /v1/node/{id}/usage")
USAGE_READ = Operation(
    "ClientStats.ReadUsage", ReadUsageRequest, ReadUsageResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
