"""Messages of operators. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.scheduling.scheduler_config import SchedulerConfig


class SchedulerConfigRequest(Write, frozen=True, kw_only=True):
    """Replace the scheduler's settings. `cas`: only if `modify_index` is still their index (0: they were never set)."""

    scheduler_config: SchedulerConfig
    cas: bool = False
    modify_index: int = 0


class SchedulerConfigResponse(Answer, frozen=True, kw_only=True):
    """The settings. `updated`: this call has changed them."""

    scheduler_config: SchedulerConfig
    updated: bool = False


# fmt: off
SCHEDULER_GET_CONFIG = Operation(
    "Operator.SchedulerGetConfiguration", Query, SchedulerConfigResponse, Kind.READ,
    needs=InCluster("operator:read"), http="GET /v1/operator/scheduler/configuration")
SCHEDULER_SET_CONFIG = Operation(
    "Operator.SchedulerSetConfiguration", SchedulerConfigRequest, SchedulerConfigResponse, Kind.WRITE,
    needs=InCluster("operator:write"), http="PUT /v1/operator/scheduler/configuration")
SYSTEM_GC = Operation(
    "System.GarbageCollect", Write, Empty, Kind.IDEMPOTENT, needs=InCluster("cluster:manage"), http="PUT /v1/system/gc")
