"""Tells an allocation that has done its work from one that was stopped. Both have the status `complete`. Pure."""

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.tasks import EventType, TaskState

_KILLED = frozenset({EventType.KILLING, EventType.KILLED})
#: events of a task that is killed because nothing is left to do in its allocation.
_WITH_THE_REST = frozenset({EventType.LEADER_DEAD, EventType.MAIN_DEAD})


def did_its_work(alloc: Allocation) -> bool:
    """True when every task ended successfully, and the servers stopped none of them."""
    states = alloc.task_states.values()
    return alloc.client_status == ClientStatus.COMPLETE and bool(states) and all(map(_ended_itself, states))


def counted_version(job: Job) -> int:
    """The version whose allocations say how far a batch job has got. A stop makes a version that has none."""
    return job.version - 1 if job.stop else job.version


def stays_complete(group: TaskGroup, alloc: Allocation) -> bool:
    """True when it has completed in a group with `may_complete`, and nobody has asked for another run."""
    return group.may_complete and not alloc.server_terminal and did_its_work(alloc)


def _ended_itself(state: TaskState) -> bool:
    """True when the task ended by itself, or with the main tasks; not if it was killed or never started."""
    if not state.successful:
        return False
    is_cut_off = not state.started_at_ns or any(event.type in _KILLED for event in state.last_run)
    return not is_cut_off or any(event.type in _WITH_THE_REST for event in state.events)
