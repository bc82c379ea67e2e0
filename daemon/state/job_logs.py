"""Finds the job to which archived logs belong. Pure."""

from __future__ import annotations

import re
from collections import defaultdict

from msgspec.structs import replace

from daemon.model.log_archive import JobLogs
from daemon.model.scopes import DEFAULT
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


def keep_log_owners(old: Tables, new: Tables) -> None:
    """A restore does not turn back the nodes' archives, so the replaced state still says whose logs they have."""

    def is_same_namespace(name: str) -> bool:
        before, after = old.namespaces.get(name), new.namespaces.get(name)
        return name == DEFAULT or (
            before is not None and after is not None and before.create_index == after.create_index
        )

    nodes: defaultdict[tuple[str, str], dict[str, int]] = defaultdict(dict)
    for job in old.jobs.values():
        for alloc in old.allocs.by_job(job.key, brief=True):
            nodes[job.namespace, job.parent_id or job.id][alloc.node_id] = new.time_ns
    restored = _owner_keys(new)
    for key in sorted(_owner_keys(old) | restored):
        row = own_logs(old, *key) if is_same_namespace(key[0]) else None
        if row is not None:
            row = replace(row, nodes=dict(sorted((row.nodes | nodes[key]).items())))
        elif key in restored:
            row = JobLogs(namespace=key[0], job_id=key[1], first_index=new.index)
        if row is not None and row != own_logs(new, *key):
            new.job_logs.put(key, replace(row, modify_time_ns=new.time_ns))


def _owner_keys(tables: Tables) -> set[tuple[str, str]]:
    jobs = {job.key for job in tables.jobs.values() if not job.parent_id}
    return jobs | {row.key for row in tables.job_logs.values()}
