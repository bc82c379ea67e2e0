"""Scaling of groups: the limits, and a history of requests with their reasons. Pure."""

from typing import Any, NamedTuple

from daemon.model.base import NS_PER_S, Wire

#: events kept for each group, newest first.
EVENTS_KEPT = 20
#: between two measurements for autoscaling, and between two decisions.
LOAD_INTERVAL_S = 5.0


class ScalingTarget(Wire, frozen=True, kw_only=True):
    """The load that each instance should have: in percent of its reservation, and in requests a second. 0: any."""

    cpu: int = 0
    memory: int = 0
    requests: float = 0.0
    down_after_ns: int = 300 * NS_PER_S


class AllocLoad(NamedTuple):
    """What an allocation uses, in thousandths of its reservation; -1: not measured."""

    cpu: int = -1
    memory: int = -1


class ScalingPolicy(Wire, frozen=True, kw_only=True):
    """The lowest and the highest count of a group. `policy` is for external autoscalers."""

    min: int = 0
    max: int = 0
    enabled: bool = True
    policy: dict[str, Any] = {}
    #: not in Nomad, whose JSON uses `Target` for the group's name.
    encamp_target: ScalingTarget | None = None

    def clamped(self, count: int) -> int:
        return max(self.min, min(self.max, count))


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
