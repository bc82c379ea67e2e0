"""Reads the condition of an instance, also before its node has stated one. Pure."""

from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Condition, Phase
from daemon.model.older import conditions as older
from daemon.model.scheduling.stops import StopReason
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


def condition_in(job: Job | None, alloc: Allocation) -> Condition:
    """Like `condition_of`, without the state, and so without the allocation's services."""
    if alloc.condition is not None:
        return alloc.condition
    group = job.group(alloc.task_group) if job is not None else None
    return older.condition_of(alloc, group or TaskGroup(name=alloc.task_group), services=())


def is_paused(condition: Condition) -> bool:
    """Whether a volume operation has stopped its tasks, and it has not been ready since."""
    return condition.stop is not None and condition.stop.reason is StopReason.VOLUME
