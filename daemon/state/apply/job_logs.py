"""Remembers which nodes have the logs of allocations that the servers forget. Pure."""

from collections import defaultdict
from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.monitoring.log_archive import RETENTION_NS, JobLogs
from daemon.state import since
from daemon.state.apply.draft import Draft
from daemon.state.job_logs import logs_of, unrecorded_logs

#: nodes delete the logs of a purged launch within a minute, so the row needs only the latest.
_PURGED_MAX = 1000


def remember_nodes(draft: Draft, allocs: Iterable[Allocation]) -> None:
    """Call it while their jobs still exist."""
    tables = draft.tables
    if tables.feature_level < since.LOG_ARCHIVE:
        return
    by_job: defaultdict[tuple[str, str], dict[str, int]] = defaultdict(dict)
    for alloc in allocs:
        by_job[alloc.namespace, alloc.job_id][alloc.node_id] = draft.time_ns
    for key, nodes in by_job.items():
        if (row := logs_of(tables, *key)) is not None:
            recent = {id_: at_ns for id_, at_ns in row.nodes.items() if at_ns > draft.time_ns - RETENTION_NS}
            merged = dict(sorted((recent | nodes).items()))
            draft.put(tables.job_logs, replace(row, nodes=merged, modify_time_ns=draft.time_ns))


def purge_logs(draft: Draft, namespace: str, job_id: str) -> None:
    """Nodes delete the logs that belong to no job."""
    row = logs_of(draft.tables, namespace, job_id)
    if row is None or draft.tables.feature_level < since.LOG_ARCHIVE:
        return
    if row.job_id != job_id:
        purged = (*row.purged, job_id)[-_PURGED_MAX:]
        draft.put(draft.tables.job_logs, replace(row, purged=purged, modify_time_ns=draft.time_ns))
    elif unrecorded_logs(draft.tables, namespace, job_id) is not None:
        # without a row, its logs would count as those of a job that the snapshot lacks
        empty = JobLogs(namespace=namespace, job_id=job_id, first_index=draft.index)
        draft.put(draft.tables.job_logs, replace(empty, modify_time_ns=draft.time_ns))
    else:
        draft.remove(draft.tables.job_logs, row.key)
