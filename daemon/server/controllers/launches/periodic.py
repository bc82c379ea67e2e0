"""Periodic jobs: which launches are due, and which of the missed ones are made. Pure.

Theory: the state contains a job's next launch, in UTC; `due` compares it with the leader's time of day. A launch that
is only a little late is simply made. Launches are missed while no server can make them (no leader, agent off, the clock
set forward). Then the job's `missed` decides: `once` makes only the latest one, `skip` only records them, `all` makes
each of them. When the clock is set back, `replanned` gives the new time. A launch never happens twice for the same
time, because its child exists already.
"""

from dataclasses import dataclass

import msgspec

from daemon.jobspec.cron import next_launch_ns
from daemon.model import job_fields
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import value_keys
from daemon.model.runs.launch import Launches

#: a launch this late is still on time: servers restart, loops stall.
LATE_NS = 60 * NS_PER_S
#: limit of missed times that are considered; if there are more, the ones in the middle are left out.
MISSED_MAX = 1000
#: launches that `missed = "all"` makes up for at most.
CATCH_UP_MAX = 100


@dataclass(frozen=True)
class Due:
    """One launch to propose. `skip`: it is only noted, for this reason."""

    launch_ns: int
    next_ns: int
    skip: str = ""


def is_launched(job: Job) -> bool:
    """True for jobs that cron launches now."""
    return (
        job.periodic is not None and job.periodic.enabled and not job.stop and job.parameterized_job is None
    )


def next_ns(job: Job, row: Launches | None, day_ns: int) -> int:
    """When the job is due next, UTC ns; 0: never. `day_ns`: now, the start for a job without a plan."""
    if job.periodic is None or not is_launched(job):
        return 0
    last_ns = row.last_ns if row is not None and row.last_ns else day_ns
    if row is not None and row.next_ns > last_ns:
        return row.next_ns
    # a time that passed while the job was on its way to the log is not launched
    return next_launch_ns(job.periodic, last_ns)


def replanned(job: Job, row: Launches, day_ns: int) -> int:
    """When it is due after the clock was set back; 0: the plan is still right."""
    if job.periodic is None or not row.next_ns or not is_launched(job):
        return 0
    moment = next_launch_ns(job.periodic, day_ns)
    return moment if moment < row.next_ns else 0


def due(job: Job, row: Launches | None, now_ns: int) -> list[Due]:
    """The launches to make now, oldest first; empty when the next one is in the future."""
    first = next_ns(job, row, now_ns)
    if not first or first > now_ns or job.periodic is None:
        return []
    moments, upcoming_ns = _moments(job, first, now_ns)
    latest = moments[-1]
    if len(moments) == 1 and now_ns - latest <= LATE_NS:
        return [Due(latest, upcoming_ns)]
    missed = job.periodic.missed
    if missed == "all":
        chosen = moments[-CATCH_UP_MAX:]
        successors = [*chosen[1:], upcoming_ns]
        return [Due(moment, later) for moment, later in zip(chosen, successors, strict=True)]
    if missed == "skip" and now_ns - latest > LATE_NS:
        return [Due(latest, upcoming_ns, skip=f'{_many(len(moments))} missed, and missed is "skip"')]
    return [Due(latest, upcoming_ns)]


def _moments(job: Job, first: int, now_ns: int) -> tuple[list[int], int]:
    """Times from `first` to now, and the first one after now. Of very many, those in the middle are left out."""
    assert job.periodic is not None
    moments = [first]
    while len(moments) < MISSED_MAX:
        moment = next_launch_ns(job.periodic, moments[-1])
        if not moment or moment > now_ns:
            return moments, moment
        moments.append(moment)
    recent = next_launch_ns(job.periodic, now_ns - LATE_NS)
    while recent and recent <= now_ns and len(moments) < 2 * MISSED_MAX:
        if recent > moments[-1]:
            moments.append(recent)
        recent = next_launch_ns(job.periodic, recent)
    return moments, recent


def _many(count: int) -> str:
    return "1 launch was" if count == 1 else f"{count} launches were"


def periodic_child(parent: Job, launch_ns: int, now_ns: int) -> Job:
    """The job that one launch registers. Launches of the same second are the same child."""
    id_ = f"{parent.id}/periodic-{launch_ns // NS_PER_S}"
    return msgspec.structs.replace(launch_of(parent, id_, now_ns), periodic=None, max_running=0)


def launch_of(parent: Job, id_: str, now_ns: int) -> Job:
    """A periodic or dispatched child, which uses the encrypted values of its parent."""
    values_of = parent.value_owner_id if value_keys([parent]) else ""
    return msgspec.structs.replace(fresh(parent, id_, now_ns), values_of=values_of)


def fresh(parent: Job, id_: str, now_ns: int) -> Job:
    """A child's struct: the parent's spec under its own id, without the parent's history."""
    return msgspec.structs.replace(
        parent,
        id=id_,
        name=id_,
        parent_id=parent.id,
        stop=False,
        submit_time_ns=now_ns,
        **job_fields.HISTORY,
    )
