"""Messages about evaluations and allocations. Pure."""

from daemon.api.access import Filtered, InNamespace, Target
from daemon.api.base import Answer, Empty, EvalIdResponse, IdQuery, Query, Write
from daemon.api.devices import DeviceUsage
from daemon.api.operation import Kind, Operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.scheduling.evaluation import Evaluation


class EvalListRequest(Query, frozen=True, kw_only=True):
    """Evaluations, newest first, of one job or with one status."""

    job: str = ""
    status: str = ""
    oldest_first: bool = False


class EvalListResponse(Answer, frozen=True, kw_only=True):
    """Newest first."""

    evaluations: tuple[Evaluation, ...] = ()


class EvalResponse(Answer, frozen=True, kw_only=True):
    """One evaluation, with an explanation for each group that was not placed."""

    evaluation: Evaluation
    explanations: dict[str, tuple[str, ...]] = {}
    related: tuple[Evaluation, ...] = ()
    #: that of its job.
    node_pool: str = ""


class AllocListRequest(Query, frozen=True, kw_only=True):
    """Allocations, newest first. `job`, `node` and `eval` are filters."""

    job: str = ""
    node: str = ""
    eval: str = ""
    #: also send the versions of the jobs that they run.
    whole: bool = False
    oldest_first: bool = False


class AllocListResponse(Answer, frozen=True, kw_only=True):
    """Whole allocations, without their metrics."""

    allocations: tuple[Allocation, ...] = ()
    jobs: tuple[Job, ...] = ()


class AllocResponse(Answer, frozen=True, kw_only=True):
    """One allocation with the job version that it runs."""

    allocation: Allocation
    job: Job | None = None


class AllocStopRequest(Write, frozen=True, kw_only=True):
    """Stop and replace an allocation."""

    id: str
    no_shutdown_delay: bool = False
    #: for a batch job: replace the allocation only if its `reschedule` block allows another attempt.
    reschedule: bool = False


class AllocRestartRequest(Write, frozen=True, kw_only=True):
    """Restart tasks in place: one task, the main tasks ("" ), or all tasks."""

    id: str
    task: str = ""
    all_tasks: bool = False


class AllocSignalRequest(Write, frozen=True, kw_only=True):
    """Send a signal to one task, or to all running tasks."""

    id: str
    task: str = ""
    signal: str = "SIGKILL"


class CheckResult(Wire, frozen=True, kw_only=True):
    """The newest result of a check. `mode`: a failing `readiness` check does not make the allocation unhealthy."""

    id: str
    mode: str = "healthiness"
    #: success, warning, failure or pending.
    status: str = "pending"
    status_code: int = 0
    output: str = ""
    #: when it was made, in seconds.
    timestamp: int = 0
    #: name of the allocation.
    group: str = ""
    #: "": a service of the group.
    task: str = ""
    service: str = ""
    check: str = ""


class AllocChecksResponse(Answer, frozen=True, kw_only=True):
    """The checks of an allocation, by id."""

    checks: dict[str, CheckResult] = {}


class TaskUsage(Wire, frozen=True, kw_only=True):
    """Current resource usage of one task. CPU is in percent of one core, and in MHz of the node."""

    cpu_percent: float = 0.0
    cpu_mhz: float = 0.0
    memory_rss_bytes: int = 0
    memory_cache_bytes: int = 0
    memory_max_usage_bytes: int = 0
    pids: int = 0
    timestamp_ns: int = 0
    devices: tuple[DeviceUsage, ...] = ()


class AllocStatsResponse(Answer, frozen=True, kw_only=True):
    """Resource usage by task."""

    tasks: dict[str, TaskUsage] = {}


# fmt: off
EVAL_LIST = Operation(
    "Eval.List", EvalListRequest, EvalListResponse, Kind.READ, needs=Filtered("read-job"), http="GET /v1/evaluations")
EVAL_GET = Operation(
    "Eval.GetEval", IdQuery, EvalResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("evaluation")), http="GET /v1/evaluation/{id}")
ALLOC_LIST = Operation(
    "Alloc.List", AllocListRequest, AllocListResponse, Kind.READ,
    needs=Filtered("read-job"), http="GET /v1/allocations")
ALLOC_GET = Operation(
    "Alloc.GetAlloc", IdQuery, AllocResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("allocation")), http="GET /v1/allocation/{id}")
ALLOC_STOP = Operation(
    "Alloc.Stop", AllocStopRequest, EvalIdResponse, Kind.WRITE,
    needs=InNamespace("alloc-lifecycle", of=Target("allocation")), http="PUT /v1/allocation/{id}/stop")
ALLOC_RESTART = Operation(
    "Allocations.Restart", AllocRestartRequest, Empty, Kind.AT_MOST_ONCE, served_by="node",
    needs=InNamespace("alloc-lifecycle", of=Target("allocation")), http="PUT /v1/client/allocation/{id}/restart")
ALLOC_SIGNAL = Operation(
    "Allocations.Signal", AllocSignalRequest, Empty, Kind.AT_MOST_ONCE, served_by="node",
    needs=InNamespace("alloc-lifecycle", of=Target("allocation")), http="PUT /v1/client/allocation/{id}/signal")
ALLOC_CHECKS = Operation(
    "Allocations.Checks", IdQuery, AllocChecksResponse, Kind.READ, served_by="node",
    needs=InNamespace("read-job", of=Target("allocation")), http="GET /v1/client/allocation/{id}/checks")
ALLOC_STATS = Operation(
    "Allocations.Stats", IdQuery, AllocStatsResponse, Kind.READ, served_by="node",
    needs=InNamespace("read-job", of=Target("allocation")), http="GET /v1/client/allocation/{id}/stats")
