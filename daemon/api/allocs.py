"""Messages about evaluations and allocations. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.api.base import Answer, Empty, EvalIdResponse, IdQuery, Query, Write
from daemon.api.devices import DeviceUsage
from daemon.api.operation import operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job


class EvalListRequest(Query, frozen=True, kw_only=True):
    """Evaluations, newest first, of one job or with one status."""

    job: str = ""
    status: str = ""


class EvalListResponse(Answer, frozen=True, kw_only=True):
    """Newest first."""

    evaluations: tuple[Evaluation, ...] = ()


class EvalResponse(Answer, frozen=True, kw_only=True):
    """One evaluation, with an explanation for each group that was not placed."""

    evaluation: Evaluation
    explanations: dict[str, tuple[str, ...]] = {}
    related: tuple[Evaluation, ...] = ()


class AllocListRequest(Query, frozen=True, kw_only=True):
    """Allocations, newest first. `job`, `node` and `eval` are filters."""

    job: str = ""
    node: str = ""
    eval: str = ""


class AllocListResponse(Answer, frozen=True, kw_only=True):
    """Whole allocations, without their metrics."""

    allocations: tuple[Allocation, ...] = ()


class AllocResponse(Answer, frozen=True, kw_only=True):
    """One allocation with the job version that it runs."""

    allocation: Allocation
    job: Job | None = None


class AllocStopRequest(Write, frozen=True, kw_only=True):
    """Stop and replace an allocation."""

    id: str
    no_shutdown_delay: bool = False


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
    #: success, failure or pending.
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

    newer: ClassVar[dict[str, int]] = {"devices": 2}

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


EVAL_LIST = operation("Eval.List", EvalListRequest, EvalListResponse)
EVAL_GET = operation("Eval.GetEval", IdQuery, EvalResponse)
ALLOC_LIST = operation("Alloc.List", AllocListRequest, AllocListResponse)
ALLOC_GET = operation("Alloc.GetAlloc", IdQuery, AllocResponse)
ALLOC_STOP = operation("Alloc.Stop", AllocStopRequest, EvalIdResponse, write=True)
ALLOC_RESTART = operation("Allocations.Restart", AllocRestartRequest, Empty, target="node", full_access=True)
ALLOC_SIGNAL = operation("Allocations.Signal", AllocSignalRequest, Empty, target="node", full_access=True)
ALLOC_CHECKS = operation("Allocations.Checks", IdQuery, AllocChecksResponse, target="node")
ALLOC_STATS = operation("Allocations.Stats", IdQuery, AllocStatsResponse, target="node")
