"""Finds the job to which archived logs belong. Pure."""

import re
from collections import defaultdict

from msgspec.structs import replace

from daemon.model.monitoring.log_archive import AFTER_SNAPSHOT, JobLogs
from daemon.model.scopes import DEFAULT
from daemon.state.tables import Tables

_LAUNCH_SUFFIX = re.compile(
    r"/(periodic-([^/]*-)?[0-9]{10}|(dispatch-([^/]*-)?|once-)[0-9]{10}-[0-9a-f]{8})$"
)


def logs_of(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """For a launch, even a collected one, those of its parent."""
    job = tables.jobs.get((namespace, job_id))
    if job is not None:
        return own_logs(tables, namespace, job.parent_id or job_id)
    return own_logs(tables, namespace, job_id) or own_logs(tables, namespace, _LAUNCH_SUFFIX.sub("", job_id))


def own_logs(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """A job has no row until the servers forget one of its allocations."""
    row = tables.job_logs.get((namespace, job_id))
    if row is not None and not row.lost_namespace_index:
        return row
    job = tables.jobs.get((namespace, job_id))
    if job is None:
        return None
    first_index = job.create_index
    if (unrecorded := unrecorded_logs(tables, namespace, job_id)) is not None:
        first_index = min(first_index, unrecorded.first_index)
    return JobLogs(namespace=namespace, job_id=job_id, first_index=first_index)


def kept_logs(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """What nodes must keep. That includes logs which nobody can read now, but which nobody has purged either."""
    return (
        own_logs(tables, namespace, job_id)
        or tables.job_logs.get((namespace, job_id))
        or unrecorded_logs(tables, namespace, job_id)
    )


def unrecorded_logs(tables: Tables, namespace: str, job_id: str) -> JobLogs | None:
    """After the recovery from a snapshot, nodes may have logs of jobs that the snapshot lacks. Nobody purged those."""
    row = tables.job_logs.get(AFTER_SNAPSHOT)
    if row is None:
        return None
    if namespace != DEFAULT:
        stored = tables.namespaces.get(namespace)
        if stored is None or stored.create_index >= row.first_index:
            return None
    return JobLogs(namespace=namespace, job_id=job_id, first_index=row.first_index)


def note_recovery(new: Tables, snapshot_index: int) -> None:
    """The snapshot is that of another cluster, whose nodes went on working after it was saved."""
    earlier = new.job_logs.get(AFTER_SNAPSHOT)
    first_index = earlier.first_index if earlier else snapshot_index + 1
    row = JobLogs(namespace="", job_id="", first_index=first_index, modify_time_ns=new.time_ns)
    new.job_logs.put(AFTER_SNAPSHOT, row)


def keep_log_owners(old: Tables, new: Tables) -> None:
    """A restore does not turn back the nodes' archives, so the replaced state still says whose logs they have."""
    nodes: defaultdict[tuple[str, str], dict[str, int]] = defaultdict(dict)
    for job in old.jobs.values():
        for alloc in old.allocs.by_job(job.key, brief=True):
            nodes[job.namespace, job.parent_id or job.id][alloc.node_id] = new.time_ns
    if (recovery := old.job_logs.get(AFTER_SNAPSHOT)) is not None:
        new.job_logs.put(AFTER_SNAPSHOT, recovery)
    restored = _owner_keys(new)
    for key in sorted(_owner_keys(old) | restored):
        namespace, job_id = key
        row = own_logs(old, *key) or old.job_logs.get(key)
        if row is not None:
            row = _in_restored_state(row, old, new, nodes[key])
        if key in restored and (row is None or row.lost_namespace_index):
            row = JobLogs(namespace=namespace, job_id=job_id, first_index=new.index)
        if row is not None and row != own_logs(new, *key):
            new.job_logs.put(key, replace(row, modify_time_ns=new.time_ns))


def _in_restored_state(row: JobLogs, old: Tables, new: Tables, nodes: dict[str, int]) -> JobLogs:
    namespace_index = row.lost_namespace_index or _namespace_index(old, row.namespace)
    is_present = namespace_index == _namespace_index(new, row.namespace)
    return replace(
        row,
        nodes=dict(sorted((row.nodes | nodes).items())),
        lost_namespace_index=0 if is_present else namespace_index,
    )


def _namespace_index(tables: Tables, name: str) -> int:
    """Tells namespaces of the same name apart."""
    if name == DEFAULT:
        return 0
    stored = tables.namespaces.get(name)
    return stored.create_index if stored is not None else -1


def _owner_keys(tables: Tables) -> set[tuple[str, str]]:
    jobs = {job.key for job in tables.jobs.values() if not job.parent_id}
    return jobs | {row.key for row in tables.job_logs.values()} - {AFTER_SNAPSHOT}
