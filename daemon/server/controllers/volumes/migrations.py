"""Keeps volume operations away from running migrations. Pure.

Theory: a stop cuts a migration off from its database, and a snapshot from inside one fits no version of the code.
"""

from collections.abc import Iterator, Sequence

from daemon.health.migrations import running_migrations
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.storage.volume import DynamicVolume
from daemon.state.state import State

_WAIT_NS = 3600 * NS_PER_S


def jobs_of(state: State, volumes: Sequence[DynamicVolume]) -> Iterator[Job]:
    """The jobs that use these volumes, or have their data in them."""
    job_ids = {user.job_id for user in state.volumes.users(volumes, leaving=False)}
    job_ids.update(job_id for volume in volumes for job_id in state.volumes.bound_jobs(volume))
    jobs = (state.job(volumes[0].namespace, job_id) for job_id in sorted(job_ids))
    return (job for job in jobs if job is not None)


def awaits_migration(state: State, records: Sequence[DynamicVolume], now_ns: int) -> bool:
    """Whether the operation of these records has to wait. Raises: Conflict, once its step has waited too long."""
    operation = records[0].operation
    assert operation is not None
    for job in jobs_of(state, records):
        for migration in running_migrations(state, job, now_ns):
            if now_ns - operation.modify_time_ns < _WAIT_NS:
                return True
            raise Conflict(
                f'{migration.title} of job "{job.id}" is still running; try again when it has ended, or end it with '
                f"{migration.stop_command}"
            )
    return False
