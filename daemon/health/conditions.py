"""Reads the two recorded facts about an instance: its condition, and until when it may be absent. Pure."""

from daemon.model.absence import excused_until_ns, start_limit_ns
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.condition import Condition, Phase
from daemon.model.job import TaskGroup
from daemon.model.older import conditions as older
from daemon.model.stops import StopReason
from daemon.state.state import State


def condition_of(state: State, alloc: AllocOutline, group: TaskGroup) -> Condition:
    """`group`: in the version that it runs."""
    if alloc.condition is not None:
        return alloc.condition
    # reading the task states of a large group would be slow, and nearly all of them say nothing more
    is_plain = alloc.is_healthy and not group.has_checks and not alloc.awaits_probe
    if is_plain and alloc.id not in state.restarted((alloc.namespace, alloc.job_id)):
        return Condition(phase=Phase.READY, since_ns=alloc.create_time_ns, has_been_ready=True)
    return older.condition_of(state.whole_alloc(alloc), group, state.services.of_alloc(alloc.id))


def absence_deadline_ns(state: State, alloc: AllocOutline, condition: Condition, group: TaskGroup) -> int:
    """Until when planned work excuses an allocation that is stopping or starting; 0: it does not."""
    if deadline_ns := excused_until_ns(alloc, condition, group):
        return deadline_ns
    if condition.has_been_ready or condition.crash is not None:
        return 0
    predecessor = state.alloc(alloc.previous_allocation)
    if predecessor is None or not older.was_stopped_as_planned(predecessor):
        return 0
    return alloc.create_time_ns + start_limit_ns(group)


def gap_deadline_ns(ended: Allocation, group: TaskGroup) -> int:
    """Until when planned work excuses the gap that an allocation has left; 0: it does not."""
    if older.was_stopped_as_planned(ended):
        return ended.modify_time_ns + start_limit_ns(group)
    return ended.stop.until_ns if ended.stop is not None else 0


def is_paused(condition: Condition) -> bool:
    """Whether a volume operation has stopped its tasks, and it has not been ready since."""
    return condition.stop is not None and condition.stop.reason is StopReason.VOLUME
