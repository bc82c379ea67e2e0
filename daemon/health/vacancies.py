"""The instances that are missing for a while. A system group has no count that would show them. Pure."""

from collections.abc import Sequence

from daemon.model.alloc import AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, EvalStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.storage.volume import DynamicVolume
from daemon.state.state import State

#: the time that the scheduler gets to react to a failure, or to a volume that is back.
SETTLE_NS = 2 * NS_PER_S


def vacant_nodes(
    state: State, job: Job, group: TaskGroup, allocs: Sequence[AllocOutline], now_ns: int
) -> set[str]:
    """The nodes whose instance of a system group will return after a volume operation or a backoff."""
    occupied = {alloc.node_id for alloc in allocs if not alloc.terminal}
    ended = (alloc for alloc in allocs if alloc.node_id not in occupied)
    return {
        alloc.node_id
        for alloc in ended
        if _is_backing_off(state, job, alloc, now_ns) or waits_for_volume(state, job, group, alloc, now_ns)
    }


def waits_for_volume(state: State, job: Job, group: TaskGroup, alloc: AllocOutline, now_ns: int) -> bool:
    """Whether a volume operation has stopped the allocation, and keeps its replacement away."""
    if not alloc.awaits_volume:
        return False
    volumes = state.volumes.asked_for(job, group, alloc.node_id, state.whole_alloc(alloc).index)
    return any(_is_busy(volume, now_ns) for _, volume in volumes)


def _is_busy(volume: DynamicVolume, now_ns: int) -> bool:
    operation = volume.operation
    if operation is None or not operation.jobs:
        return False
    return volume.is_offline or now_ns < operation.modify_time_ns + SETTLE_NS


def _is_backing_off(state: State, job: Job, alloc: AllocOutline, now_ns: int) -> bool:
    if alloc.client_status is not ClientStatus.FAILED or alloc.job_spec_index != job.job_modify_index:
        return False
    if not alloc.followup_eval_id:
        return now_ns < state.whole_alloc(alloc).modify_time_ns + SETTLE_NS
    followup = state.eval(alloc.followup_eval_id)
    return followup is not None and followup.status is EvalStatus.PENDING
