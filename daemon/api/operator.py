"""Messages of operators. Pure."""

from __future__ import annotations

from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import operation
from daemon.model.scheduler_config import SchedulerConfig


class SchedulerConfigRequest(Write, frozen=True, kw_only=True):
    """Replace the scheduler's settings. `cas`: only if `modify_index` is still their index (0: they were never set)."""

    scheduler_config: SchedulerConfig
    cas: bool = False
    modify_index: int = 0


class SchedulerConfigResponse(Answer, frozen=True, kw_only=True):
    """The settings. `updated`: this call has changed them."""

    scheduler_config: SchedulerConfig
    updated: bool = False


SCHEDULER_GET_CONFIG = operation("Operator.SchedulerGetConfiguration", Query, SchedulerConfigResponse)
SCHEDULER_SET_CONFIG = operation(
    "Operator.SchedulerSetConfiguration",
    SchedulerConfigRequest,
    SchedulerConfigResponse,
    write=True,
)
SYSTEM_GC = operation("System.GarbageCollect", Write, Empty, write=True, once=False, repeatable=True)
