"""The kinds of jobs that servers treat differently. Pure."""

from daemon.model.enums import JobType
from daemon.model.job import Job


def is_system(job: Job) -> bool:
    """True for jobs that want one allocation on every node."""
    return job.type in (JobType.SYSTEM, JobType.SYSBATCH)


def is_parent(job: Job) -> bool:
    """True for jobs that do not run themselves: cron or a dispatch launches children of them."""
    return job.periodic is not None or job.parameterized_job is not None
