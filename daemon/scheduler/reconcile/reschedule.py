"""Replacement of failed allocations: whether, when, and with which history. Pure.

Theory: the policy is applied to the time of the failure, so that a late evaluation decides the same. Each replacement
carries the history of its predecessors, with one event for each replacement.
"""

import msgspec

from daemon.model.alloc import Allocation, RescheduleEvent, RescheduleTracker
from daemon.model.base import NS_PER_S
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Cause
from daemon.model.policies import ReschedulePolicy

#: a replacement that is due within this time is due now.
WINDOW_NS = 1 * NS_PER_S
#: due times this close share one follow-up evaluation.
BATCH_NS = 5 * NS_PER_S
_EVENTS_KEPT = 5
#: work that lacks space so often probably fills any disk.
_DISK_TRIES = 3
#: by then its node has reported that its disk is nearly full.
_DISK_DELAY_NS = 5 * NS_PER_S
OK = "ok"
NO_PLACEMENT = "no placement"


def enabled(policy: ReschedulePolicy | None) -> bool:
    """True when failed work is ever replaced."""
    return policy is not None and (policy.unlimited or policy.attempts > 0)


def forced_at_ns(group: TaskGroup, failed: Allocation) -> int | None:
    """From when on it is replaced, whatever the policy says; None: the policy decides."""
    was_shut_down = failed.condition is not None and failed.condition.cause is Cause.SHUTDOWN
    if failed.desired_transition.force_reschedule or (was_shut_down and group.repeats_cut_off_work):
        return 0
    if group.has_workspace and 0 < _disk_failures(failed) < _DISK_TRIES:
        return fail_time_ns(failed) + _DISK_DELAY_NS
    return None


def _disk_failures(failed: Allocation) -> int:
    """How often in a row it and its predecessors have ended for lack of disk space."""
    if failed.condition is None or failed.condition.cause is not Cause.DISK:
        return 0
    tracker = failed.reschedule_tracker
    return 1 + (tracker.disk_failures if tracker is not None else 0)


def fail_time_ns(alloc: Allocation) -> int:
    """When it failed: the latest end of a task, but not later than its last change, which reported the failure."""
    ended = max((state.finished_at_ns for state in alloc.task_states.values()), default=0)
    return min(filter(None, (ended, alloc.modify_time_ns)), default=0)


def next_delay_ns(policy: ReschedulePolicy, events: tuple[RescheduleEvent, ...], failed_at_ns: int) -> int:
    """How long to wait before the next replacement."""
    base = policy.delay_ns
    if not events or policy.delay_function == "constant":
        return base
    last = events[-1].delay_ns
    if policy.delay_function == "exponential":
        delay = 2 * last
    elif len(events) == 1:
        delay = base
    else:
        before = events[-2].delay_ns
        # after a reset the series starts again, so the delay before the reset does not count.
        delay = base if before == policy.max_delay_ns and last == base else last + before
    if policy.max_delay_ns and delay > policy.max_delay_ns:
        delay = policy.max_delay_ns
        if failed_at_ns - events[-1].reschedule_time_ns > delay:
            delay = base
    return delay


def due_at_ns(alloc: Allocation, policy: ReschedulePolicy) -> int | None:
    """When to replace a failed allocation; None: never, or no attempts are left, or it has ended a node agent."""
    if not enabled(policy) or any(state.ended_agent for state in alloc.task_states.values()):
        return None
    events = alloc.reschedule_tracker.events if alloc.reschedule_tracker else ()
    failed_at = fail_time_ns(alloc)
    delay = next_delay_ns(policy, events, failed_at)
    if not policy.unlimited:
        recent = sum(1 for event in events if failed_at - event.reschedule_time_ns < policy.interval_ns)
        if recent >= policy.attempts or delay >= policy.interval_ns:
            return None
    return failed_at + delay


def has_attempt(job: Job, alloc: Allocation, now_ns: int) -> bool:
    """Whether the allocation would be replaced, if it failed now."""
    group = job.group(alloc.task_group)
    failed = msgspec.structs.replace(alloc, modify_time_ns=now_ns, task_states={})
    policy = group.reschedule_policy if group is not None else None
    return policy is not None and due_at_ns(failed, policy) is not None


def tracker_of_replacement(alloc: Allocation, policy: ReschedulePolicy, now_ns: int) -> RescheduleTracker:
    """History that the replacement carries."""
    events = alloc.reschedule_tracker.events if alloc.reschedule_tracker else ()
    delay = next_delay_ns(policy, events, fail_time_ns(alloc))
    if policy.unlimited:
        kept = events[-_EVENTS_KEPT:]
    else:
        kept = tuple(event for event in events if now_ns - event.reschedule_time_ns < policy.interval_ns)
    move = RescheduleEvent(
        reschedule_time_ns=now_ns, prev_alloc_id=alloc.id, prev_node_id=alloc.node_id, delay_ns=delay
    )
    return RescheduleTracker(events=(*kept, move), last_reschedule=OK, disk_failures=_disk_failures(alloc))


def tracker_without_placement(alloc: Allocation) -> RescheduleTracker:
    """Note for the old allocation: its replacement was due, but no node could take it."""
    tracker = alloc.reschedule_tracker or RescheduleTracker()
    return msgspec.structs.replace(tracker, last_reschedule=NO_PLACEMENT)


def penalised_nodes(alloc: Allocation) -> tuple[str, ...]:
    """Nodes on which it or its predecessors failed."""
    events = alloc.reschedule_tracker.events if alloc.reschedule_tracker else ()
    return tuple(dict.fromkeys((alloc.node_id, *(event.prev_node_id for event in events))))


def batched(due: list[tuple[int, Allocation]]) -> list[tuple[int, list[Allocation]]]:
    """Group by due time: times less than five seconds after the first of a batch share its evaluation."""
    batches: list[tuple[int, list[Allocation]]] = []
    for at, alloc in sorted(due, key=lambda pair: (pair[0], pair[1].id)):
        if batches and at - batches[-1][0] < BATCH_NS:
            batches[-1][1].append(alloc)
        else:
            batches.append((at, [alloc]))
    return batches
