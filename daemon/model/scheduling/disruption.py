"""What is stored and sent about the disruption budget. `daemon/health/` has its rules. Pure."""

from enum import StrEnum

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S, Wire

#: how long a grant counts while nothing is heard of its restart.
GRANT_NS = 60 * NS_PER_S


class Availability(StrEnum):
    """The state of one instance of a group."""

    #: its main tasks run and its checks pass, and have done so for `min_healthy_time`.
    AVAILABLE = "available"
    #: the same, but not yet for `min_healthy_time`, or it has just crashed, or its node's heartbeat is overdue.
    SETTLING = "settling"
    #: it has not served since it was started, and its `healthy_deadline` has not passed.
    STARTING = "starting"
    #: its node is silent.
    SUSPECTED = "suspected"
    #: its stop or restart has been decided.
    STOPPING = "stopping"
    FAILING = "failing"

    @property
    def is_serving(self) -> bool:
        return self in (Availability.AVAILABLE, Availability.SETTLING)


class Disruption(StrEnum):
    """An operation that can wait for the budget, as messages name it."""

    DEPLOYMENT = "deployment"
    SCALE_DOWN = "scale-down"
    HANDOVER = "route handover"
    DRAIN = "drain"
    RESTART = "restart"
    TEMPLATE = "template restart"
    MOVE = "volume move"
    BACKUP = "backup"


class GroupAvailability(Wire, frozen=True, kw_only=True):
    """`instances`: by allocation id, without unpromoted canaries. `wanted`: how many there should be."""

    wanted: int
    instances: dict[str, Availability]
    #: an ingress node that would not learn of a stop now. Meanwhile, no instance is more than settling.
    absent_ingress: str = ""
    #: only these instances still serve a route that is moving to another group.
    handing_over: tuple[str, ...] = ()
    #: the primary of a database, which stops last.
    primary: str = ""


class Grant(Wire, frozen=True, kw_only=True):
    """The permission to stop or restart one allocation. `restarts`: those that its tasks have had before."""

    time_ns: int
    restarts: int = 0

    @classmethod
    def of(cls, alloc: Allocation, now_ns: int) -> Grant:
        return cls(time_ns=now_ns, restarts=_restarts(alloc))

    def is_used(self, alloc: Allocation) -> bool:
        """Whether the node has reported a restart since."""
        # the counter does not grow for a task that was already waiting for its next start
        has_started = any(task.started_at_ns > self.time_ns for task in alloc.task_states.values())
        return has_started or _restarts(alloc) > self.restarts

    def is_expired(self, now_ns: int) -> bool:
        return now_ns >= self.time_ns + GRANT_NS


def _restarts(alloc: Allocation) -> int:
    return sum(task.restarts for task in alloc.task_states.values())


class JobDisruptions(Wire, frozen=True, kw_only=True):
    """`modify_index`: that of the job's last voluntary stop. `grants`: the recent ones, by allocation id."""

    namespace: str
    job_id: str
    grants: dict[str, Grant] = {}
    modify_index: int = 0
