"""Apply: records why an allocation stops and until when its instance may be absent, and passes that on. Pure."""

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import DesiredStatus
from daemon.model.job import TaskGroup
from daemon.model.monitoring import absence
from daemon.model.older.conditions import rough_condition
from daemon.model.scheduling.stops import STOP_DESCRIPTIONS, StopReason, StopRecord
from daemon.state import since
from daemon.state.apply.draft import Draft
from daemon.state.quotas import counts_stops

#: shared, because a job that is stopped may have a million allocations.
_WITHOUT_DEADLINE = {reason: StopRecord(reason=reason) for reason in StopReason}


def stop_alloc(draft: Draft, alloc: Allocation, reason: StopReason) -> None:
    """Stop an allocation without a plan."""
    draft.change_alloc(
        alloc,
        desired_status=DesiredStatus.STOP,
        desired_description=STOP_DESCRIPTIONS[reason],
        stop=stop_record(draft, alloc, reason),
        holds_quota=draft.quotas is not None and counts_stops(draft.tables),
        tells_node=True,
    )


def stop_user(draft: Draft, user: Allocation) -> None:
    """Stop an allocation for a volume operation, unless it is stopped already."""
    before = draft.tables.allocs.bare(user.id)
    if before is not None and not before.server_terminal:
        stop_alloc(draft, before, StopReason.VOLUME)


def stop_record(draft: Draft, alloc: Allocation, reason: StopReason | None) -> StopRecord | None:
    """The record for an allocation that this entry stops."""
    if reason is None or draft.tables.feature_level < since.STOP_RECORDS:
        return None
    group = group_of(draft, alloc) if reason.is_planned_work and not alloc.client_terminal else None
    if group is None:
        return _WITHOUT_DEADLINE[reason]
    condition = alloc.condition or rough_condition(alloc, draft.tables.services.of_alloc(alloc.id))
    has_stalled = draft.time_ns >= absence.stalled_at_ns(alloc, condition, is_urgent=True)
    earlier_deadline_ns = 0 if has_stalled else absence.excused_until_ns(alloc, condition, group)
    until_ns = condition.absence_deadline_ns(
        draft.time_ns + absence.absence_limit_ns(group), earlier_deadline_ns
    )
    return StopRecord(
        reason=reason,
        until_ns=until_ns,
        usual_start_ns=absence.usual_start_ns(alloc, condition),
        started_at_ns=absence.started_at_ns(alloc, condition),
    )


def inherited_stop(predecessor: Allocation, successor: Allocation) -> StopRecord | None:
    """The successor's `predecessor_stop`."""
    stop = predecessor.stop
    if stop is None or not _concerns_successor(stop):
        return None
    if successor.job_version == predecessor.job_version:
        return stop
    # another version may need more time to start, and has not crashed
    return StopRecord(reason=stop.reason, until_ns=stop.until_ns) if stop.until_ns else None


def _concerns_successor(stop: StopRecord) -> bool:
    return bool(stop.until_ns) or stop.reason is StopReason.RESCHEDULE


def pass_on_stop(draft: Draft, stopped: Allocation) -> None:
    """Give the record of an allocation that has just been stopped to its successor, if that is placed already."""
    if stopped.stop is None or not _concerns_successor(stopped.stop) or not stopped.next_allocation:
        return
    successor = draft.tables.allocs.bare(stopped.next_allocation)
    if successor is not None:
        inherited = inherited_stop(stopped, successor)
        draft.put_alloc(successor, replace(successor, predecessor_stop=inherited, modify_index=draft.index))


def group_of(draft: Draft, alloc: Allocation) -> TaskGroup | None:
    """The allocation's group in the current version of its job."""
    job = draft.tables.jobs.get((alloc.namespace, alloc.job_id))
    return job.group(alloc.task_group) if job is not None else None
