"""Finds the job to which archived logs belong. Pure."""

from __future__ import annotations

import re

from daemon.model.log_archive import JobLogs
from daemon.state.tables import Tables

_LAUNCH_SUFFIX = re.compile(r"/(periodic|dispatch)-.*")


def logs_of(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """For a launch, even a collected one, those of its parent."""
    job = tables.jobs.get((namespace, job_id))
    if job is not None:
        return own_logs(tables, namespace, job.parent_id or job_id)
    return own_logs(tables, namespace, job_id) or own_logs(tables, namespace, _LAUNCH_SUFFIX.sub("", job_id))


def own_logs(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """A job has no row until the servers forget one of its allocations."""
    if (row := tables.job_logs.get((namespace, job_id))) is not None:
        return row
    job = tables.jobs.get((namespace, job_id))
    return None if job is None else JobLogs(namespace=namespace, job_id=job_id, first_index=job.create_index)
