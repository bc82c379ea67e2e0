"""Scaling of groups: the limits, and a history of requests with their reasons. Pure."""

from typing import Any, ClassVar

from daemon.model.base import Wire

#: events kept for each group, newest first.
EVENTS_KEPT = 20


class ScalingPolicy(Wire, frozen=True, kw_only=True):
    """The lowest and the highest count of a group. `enabled` and `policy` are for external autoscalers; encamp ignores
    them."""

    min: int = 0
    max: int = 0
    enabled: bool = True
    policy: dict[str, Any] = {}


class TaskScaling(Wire, frozen=True, kw_only=True):
    """Limits for the resources of a task, which are only kept for external autoscalers. `max` 0: no limit."""

    #: `vertical_cpu` or `vertical_mem`.
    type: str
    min: int = 0
    max: int = 0
    enabled: bool = True
    policy: dict[str, Any] = {}


class ScalingEvent(Wire, frozen=True, kw_only=True):
    """One call of `job scale`. `count` None: the call only records a message. `error`: the message reports a
    failure."""

    newer: ClassVar[dict[str, int]] = {"data": 3}

    time_ns: int
    count: int | None = None
    previous_count: int = 0
    message: str = ""
    error: bool = False
    meta: dict[str, str] = {}
    #: further metadata, whose values are not text.
    data: dict[str, Any] = {}
    eval_id: str = ""
    create_index: int = 0


class JobScaling(Wire, frozen=True, kw_only=True):
    """The scaling events of one job: group -> events, newest first."""

    namespace: str
    job_id: str
    groups: dict[str, tuple[ScalingEvent, ...]] = {}
    modify_index: int = 0
