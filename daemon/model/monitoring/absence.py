"""For how long an instance that is not ready may be absent before it counts as missing. Pure."""

from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.job import TaskGroup
from daemon.model.monitoring.condition import NEVER_NS, Cause, Condition
from daemon.model.monitoring.health import slowest_rules

#: how long a start may lack an input, or take longer than usual.
_STALL_NS = 20 * NS_PER_S


def start_limit_ns(group: TaskGroup) -> int:
    return slowest_rules(group).healthy_deadline_ns


def absence_limit_ns(group: TaskGroup) -> int:
    """How long planned work may take to stop an instance and start it again."""
    return max(group.stop_limit_ns, start_limit_ns(group))


def excused_until_ns(alloc: AllocOutline, condition: Condition, group: TaskGroup) -> int:
    """The recorded deadline of an allocation that is stopping or starting; 0: nothing has planned its absence."""
    if condition.has_been_ready:
        return condition.stop.until_ns if condition.stop is not None else 0
    if condition.crash is not None:
        return 0
    if not alloc.previous_allocation:
        return alloc.create_time_ns + start_limit_ns(group)
    return alloc.predecessor_stop.until_ns if alloc.predecessor_stop is not None else 0


def stalled_at_ns(alloc: AllocOutline, condition: Condition, *, is_urgent: bool) -> int:
    """From when on something is known to be wrong with its start. `is_urgent`: being slower than usual suffices."""
    times_ns = [NEVER_NS]
    # the first instance of a job may be waiting for another job to be deployed
    if condition.cause is Cause.MISSING_INPUT and (alloc.previous_allocation or condition.has_been_ready):
        times_ns.append(condition.since_ns + _STALL_NS)
    usual_ns = usual_start_ns(alloc, condition)
    started_ns = started_at_ns(alloc, condition)
    if is_urgent and usual_ns is not None and started_ns:
        times_ns.append(started_ns + usual_ns + _STALL_NS)
    return min(times_ns)


def usual_start_ns(alloc: AllocOutline, condition: Condition) -> int | None:
    """The quickest start of the instance in this version, so that one slow start does not excuse the next."""
    inherited_ns = alloc.predecessor_stop.usual_start_ns if alloc.predecessor_stop is not None else None
    durations = (condition.usual_start_ns, inherited_ns)
    return min((duration for duration in durations if duration is not None), default=None)


def started_at_ns(alloc: AllocOutline, condition: Condition) -> int:
    """When the first attempt to fill the instance's present gap was launched; 0: none was."""
    if alloc.predecessor_stop is None or condition.has_been_ready:
        return condition.started_at_ns
    return alloc.predecessor_stop.started_at_ns or condition.started_at_ns
