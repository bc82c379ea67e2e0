"""Decides when a job is rehearsed by the `rehearse` of its volumes. Pure."""

from daemon.jobspec.cron import next_launch_ns
from daemon.model.policies import PeriodicConfig
from daemon.model.releases.rehearsal import JobRehearsals
from daemon.server.controllers.rehearsals.plan import can_be_rehearsed, uses_of
from daemon.state.job_index import JobKey
from daemon.state.state import State

Schedules = tuple[tuple[str, str], ...]


def wanted_schedules(state: State) -> dict[JobKey, Schedules]:
    """For each running job that writes to a volume with `rehearse`, the pairs of cron and time zone."""
    volumes = state.table("volumes").values()
    namespaces = {volume.namespace for volume in volumes if volume.backup and volume.backup.rehearse}
    if not namespaces or state.volumes.writer.is_rehearsal:
        return {}
    wanted = {}
    for job in state.jobs():
        if job.namespace in namespaces and can_be_rehearsed(job) and not job.stop:
            policies = (use.volume.backup for use in uses_of(state, job) if use.volume and use.is_written)
            schedules = {
                (policy.rehearse, policy.time_zone) for policy in policies if policy and policy.rehearse
            }
            if schedules:
                wanted[job.key] = tuple(sorted(schedules))
    return wanted


def due_ns(row: JobRehearsals) -> int:
    """The time of day of its next scheduled rehearsal; 0: there is none."""
    configs = (PeriodicConfig(specs=(cron,), time_zone=zone) for cron, zone in row.schedules)
    return min(filter(None, (next_launch_ns(config, row.counted_from_ns) for config in configs)), default=0)
