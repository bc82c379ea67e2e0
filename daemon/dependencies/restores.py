"""Keeps the workers of a job from running while the data that they work on is restored. Pure.

Theory: a worker that has taken a job from the old data would write its result into the restored one, where that job's
id may stand for another. So workers finish before the volume's users stop, and get no successor until the switch.
"""

from collections.abc import Iterator, Sequence

from daemon.dependencies.stand_ins import first_shift
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import ClientStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.stop_order import is_worker, needs
from daemon.model.storage.volume import MOVE, RESTORE, DynamicVolume, Step
from daemon.state.state import State

_BEFORE_SWITCH = (Step.WAIT, Step.STOP, Step.SWAP)


def _is_being_replaced(state: State, volume: DynamicVolume) -> bool:
    operation = volume.operation
    if operation is None or operation.kind != RESTORE or volume.step not in _BEFORE_SWITCH:
        return False
    return not volume.copy_of and state.feature_level >= DesiredTransition.newer["stops_now"]


def _works_on(state: State, job: Job, group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether it needs a user of the volume. The node pauses those that are users themselves."""
    users = {
        user.task_group for user in state.volumes.users([volume], leaving=False) if user.job_id == job.id
    }
    return group.name not in users and not users.isdisjoint(needs(job, group)) and is_worker(job, group)


def awaited_restore(state: State, job: Job, group: TaskGroup) -> DynamicVolume | None:
    """The volume for whose restore the group gets no new allocation."""
    volumes = (
        each for each in state.table("volumes").values() if each.step and each.namespace == job.namespace
    )
    restored = (each for each in volumes if _is_being_replaced(state, each))
    return next((each for each in restored if _works_on(state, job, group, each)), None)


def running_workers(state: State, records: Sequence[DynamicVolume]) -> Iterator[tuple[Job, Allocation]]:
    """The allocations that must end before the operation of these records stops anything."""
    for copy in records:
        if copy.copy_of and copy.operation is not None and copy.operation.kind == MOVE:
            leaving = state.volumes.users(records, leaving=True)
            yield from first_shift(state, (each for each in leaving if each.create_index < copy.create_index))
            return
    volumes = [record for record in records if _is_being_replaced(state, record)]
    keys = {(user.namespace, user.job_id) for user in state.volumes.users(volumes, leaving=False)}
    for job in filter(None, (state.job(*key) for key in sorted(keys))):
        workers = {
            group.name
            for group in job.task_groups
            if any(_works_on(state, job, group, volume) for volume in volumes)
        }
        if not workers:
            continue
        for alloc in state.allocs_by_job(*job.key):
            is_known_to_run = not alloc.client_terminal and alloc.client_status is not ClientStatus.UNKNOWN
            if alloc.task_group in workers and is_known_to_run:
                yield job, alloc
