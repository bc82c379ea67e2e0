"""When a volume with a schedule gets its first backup, which must not wait for the first night. Pure.

Theory: a backup may pause tasks, and keeps other operations off its volumes. Right after a release, its user is
likely to try it, to deploy again or to roll back, and the application may still be creating its data. So the first
backup waits until the jobs have been left alone for a while. It is tried once; the usual retries do the rest.
"""

from collections.abc import Sequence

from daemon.health.migrations import running_migrations
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.storage.volume import READY, DynamicVolume
from daemon.server.controllers.volumes.migrations import jobs_of
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.server.controllers.volumes.repositories import stored_repository
from daemon.state.state import State

#: longer than the usual pause between two attempts of a user, and short beside the day that a schedule may take.
_QUIET_NS = 600 * NS_PER_S


def is_due(state: State, volumes: Sequence[DynamicVolume], now_ns: int, wall_ns: int) -> bool:
    """Whether the first backup of these volumes, which are read together, begins now.

    An application with an older volume is not paused for a new one, because its user expects only the schedule.
    """
    if not all(_can_have_first(state, volume, now_ns) for volume in volumes):
        return False
    # a project gets its schedule just before its release
    if any(wall_ns - volume.backup_tried_ns < _QUIET_NS for volume in volumes):
        return False
    jobs = list(jobs_of(state, volumes))
    # without a job, a volume has no data yet, and an empty snapshot would take the place of the real one
    return bool(jobs) and all(_has_settled(state, job, now_ns) for job in jobs)


def awaits_release(state: State, volumes: Sequence[DynamicVolume], now_ns: int) -> bool:
    """Whether the pause of a first backup waits for a release that has begun during its first pass."""
    if any(_has_snapshots(state, volume) for volume in volumes):
        return False
    return any(_is_releasing(state, job, now_ns) for job in jobs_of(state, volumes))


def _can_have_first(state: State, volume: DynamicVolume, now_ns: int) -> bool:
    if not volume.awaits_first_backup or _has_snapshots(state, volume):
        return False
    if volume.step or volume.status != READY or out_of_reach(state, volume):
        return False
    return volume.operation is None or now_ns - volume.operation.modify_time_ns >= _QUIET_NS


def _has_snapshots(state: State, volume: DynamicVolume) -> bool:
    """A restore that gives the newest ones up begins anew: a cluster without that record would choose them."""
    row = stored_repository(state, volume)
    return row is not None and bool(row.snapshots) and row.listed[-1].id not in row.abandoned


def _is_releasing(state: State, job: Job, now_ns: int) -> bool:
    deployment = state.latest_deployment(*job.key)
    if deployment is not None and (deployment.active or deployment.is_on_probation(now_ns)):
        return True
    return bool(running_migrations(state, job, now_ns))


def _has_settled(state: State, job: Job, now_ns: int) -> bool:
    """Whether the job has had a healthy release, and no change lately. Without deployments, only the change counts."""
    if _is_releasing(state, job, now_ns) or now_ns - job.submit_time_ns < _QUIET_NS:
        return False
    deployment = state.latest_deployment(*job.key)
    if deployment is None:
        return True
    was_healthy = any(version.stable for version in state.job_versions(*job.key))
    return was_healthy and now_ns - deployment.modify_time_ns >= _QUIET_NS
