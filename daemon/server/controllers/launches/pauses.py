"""Keeps the pauses of volumes and the scheduled runs of jobs in the private network apart. Pure.

Theory: for a colocated job, its node does that. These jobs have their runs on any node, so the leader does. An
operation that is ready to pause holds back new runs, and waits for those that are at work.
"""

from collections.abc import Iterable

from daemon.health.conditions import condition_of, is_paused
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus
from daemon.model.job import Job
from daemon.model.storage.volume import DynamicVolume, Step, VolumeOperation
from daemon.state.state import State

#: a backup matters more than a run that hangs.
_RUN_WAIT_NS = 1800 * NS_PER_S
#: how long runs wait for services that are starting again after a pause.
_RESUME_WAIT_NS = 300 * NS_PER_S


def awaits_run(state: State, operation: VolumeOperation, users: Iterable[Allocation], now_ns: int) -> bool:
    """Whether these allocations must not stop yet, because a scheduled run may need them."""
    if now_ns - operation.modify_time_ns >= _RUN_WAIT_NS:
        return False
    jobs = (state.job(*key) for key in {(user.namespace, user.job_id) for user in users})
    runs = (run for job in jobs if job and job.uses_private_network for run in state.runs_of(*job.key))
    return any(not run.is_one_off and run.status is not JobStatus.DEAD for run in runs)


def pausing_volume(state: State, job: Job, now_ns: int) -> DynamicVolume | None:
    """The volume for which a scheduled run of the job must not begin now."""
    volumes = state.volumes.of_job(job) if job.uses_private_network else ()
    return next((volume for volume in volumes if _is_pausing(state, volume, now_ns)), None)


def _is_pausing(state: State, volume: DynamicVolume, now_ns: int) -> bool:
    if volume.is_offline or volume.step in (Step.WAIT, Step.PAUSED_BACKUP):
        return True
    if volume.operation is None or now_ns - volume.operation.modify_time_ns >= _RESUME_WAIT_NS:
        return False
    for user in state.volumes.users([volume], leaving=False):
        group = state.volumes.group_of(user)
        if group is not None and is_paused(condition_of(state, user, group)):
            return True
    return False
