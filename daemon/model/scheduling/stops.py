"""Why an instance is stopped on purpose, and until when it may be absent. Pure."""

from enum import StrEnum

from daemon.model.base import Wire


class StopReason(StrEnum):
    """Stated by whoever decides a stop."""

    # by the scheduler; the instance is not wanted any more
    JOB_STOPPED = "job-stopped"
    SURPLUS = "surplus"
    GROUP_REMOVED = "group-removed"
    NODE_NOT_TARGETED = "node-not-targeted"
    CANARY_PROMOTED = "canary-promoted"
    CANARY_NOT_PROMOTED = "canary-not-promoted"
    CANARY_DRAINED = "canary-drained"
    OVERLAP_GIVEN_UP = "overlap-given-up"
    REPLACEMENT_KEPT = "replacement-kept"
    ORIGINAL_RECONNECTED = "original-reconnected"
    RECONNECTED_OUTDATED = "reconnected-outdated"
    # by the scheduler, after a failure
    NODE_LOST = "node-lost"
    RESCHEDULE = "reschedule"
    REPAIR = "repair"
    RECONNECTED_FAILED = "reconnected-failed"
    # by the scheduler, for planned work
    UPDATE = "update"
    MIGRATION = "migration"
    REBALANCE = "rebalance"
    REQUEST = "request"
    # by the servers, for a run of a colocated job
    PARENT_LEFT = "parent-left"
    # by the servers or the node
    VOLUME = "volume"
    # by the node, which starts the tasks again
    RESTART = "restart"
    SHUTDOWN = "shutdown"

    @property
    def is_planned_work(self) -> bool:
        """Whether the instance is meant to return, and gets time for that."""
        return self in _PLANNED_WORK


_PLANNED_WORK = frozenset(
    {
        StopReason.UPDATE,
        StopReason.MIGRATION,
        StopReason.REBALANCE,
        StopReason.REQUEST,
        StopReason.VOLUME,
        StopReason.RESTART,
        StopReason.SHUTDOWN,
    }
)

#: the `desired_description` of an allocation that the servers stop.
STOP_DESCRIPTIONS = {
    StopReason.JOB_STOPPED: "the job is stopped",
    StopReason.SURPLUS: "it exceeds the group's count",
    StopReason.GROUP_REMOVED: "the group is not part of the job any more",
    StopReason.NODE_NOT_TARGETED: "the job does not target this node any more",
    StopReason.CANARY_PROMOTED: "a promoted canary has replaced it",
    StopReason.CANARY_NOT_PROMOTED: "it is a canary of a deployment that has ended without promotion",
    StopReason.CANARY_DRAINED: "it is a canary on a draining node; a new canary replaces it",
    StopReason.OVERLAP_GIVEN_UP: "the allocation that it was to replace keeps running",
    StopReason.REPLACEMENT_KEPT: "it reconnected, and its replacement was kept",
    StopReason.ORIGINAL_RECONNECTED: "the allocation that it replaced has reconnected",
    StopReason.RECONNECTED_OUTDATED: (
        "it reconnected after its job had changed, or after it was marked for migration"
    ),
    StopReason.NODE_LOST: "its node is down or gone",
    StopReason.RESCHEDULE: "it failed and is replaced by its reschedule policy",
    StopReason.REPAIR: "it is failing, and must work before the surplus allocations can stop",
    StopReason.RECONNECTED_FAILED: "it had failed when its node reconnected",
    StopReason.UPDATE: "it is replaced because of an update of the job",
    StopReason.MIGRATION: "it is being moved to another node",
    StopReason.REBALANCE: "a rebalance has moved it to another node",
    StopReason.REQUEST: "a stop was requested",
    StopReason.PARENT_LEFT: "its job has left the node",
    StopReason.VOLUME: "alloc was stopped for a move, restore or backup of a volume",
}


class StopRecord(Wire, frozen=True, kw_only=True):
    """One stop. The allocation that takes the instance's place inherits it."""

    reason: StopReason
    #: until then, the instance does not count as missing. 0: it does at once, because it was not working before.
    until_ns: int = 0
    #: the quickest start of this version so far; None: not known.
    usual_start_ns: int | None = None
    #: if the instance was stopped before it was ready: when its start had begun.
    started_at_ns: int = 0
