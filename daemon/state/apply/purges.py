"""Apply: the two entries of a `FullPurge`. Pure."""

from msgspec.structs import replace

from daemon.model.errors import index_conflict
from daemon.model.releases.purges import RECORD_KEPT_NS
from daemon.model.storage.volume import DELETING
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.env import forget_values_of
from daemon.state.apply.job_logs import purge_logs
from daemon.state.apply.jobs import apply_deregister, purge_job
from daemon.state.commands import FullPurgeBegin, FullPurgeEnd, JobDeregister
from daemon.state.releases import Releases
from daemon.state.volumes import Volumes


@applies(FullPurgeBegin)
def apply_begin(draft: Draft, command: FullPurgeBegin) -> None:
    """Stop the job, if there is one, and record the purge."""
    purge, rows = command.purge, draft.tables.full_purges
    job = draft.tables.jobs.get(purge.key)
    if job is None and command.enforce_index and purge.key in rows:
        return  # an earlier request has just done it
    if conflict := index_conflict(purge.job_id, command.enforce_index, job.job_modify_index if job else 0):
        draft.changes.result = conflict
        return
    if refusal := Releases(draft.tables, purge.key).purge_refusal:
        draft.changes.result = refusal
        return
    if job is not None:
        stop = JobDeregister(
            time_ns=command.time_ns,
            namespace=job.namespace,
            job_id=job.id,
            submitted_by=command.submitted_by,
            user_name=command.user_name,
            evaluation=command.evaluation,
            no_shutdown_delay=purge.no_shutdown_delay,
        )
        apply_deregister(draft, stop)
    draft.remove_where(rows, lambda row: 0 < row.removed_ns < draft.day_ns - RECORD_KEPT_NS)
    draft.put(rows, purge)


@applies(FullPurgeEnd)
def apply_end(draft: Draft, command: FullPurgeEnd) -> None:
    """Remove all that the cluster has of the job. A volume that another job has named meanwhile stays."""
    tables, key = draft.tables, command.job
    purge = tables.full_purges.get(key)
    if purge is None or purge.removed_ns:
        return
    if (job := tables.jobs.get(key)) is not None:
        purge_job(draft, job)
    else:
        purge_logs(draft, *key)
        draft.remove(tables.failures, key)
    forget_values_of(draft, key)
    draft.remove(tables.release_histories, key)
    volumes = Volumes(tables)
    other_users = volumes.other_users(*key)
    for volume in [row for row in tables.volumes.values() if row.id in purge.volume_ids]:
        is_needed = (volume.copy_of or volume.name) in other_users or volumes.in_use(volume)
        if volume.state != DELETING and not is_needed:
            draft.put_volume(
                replace(volume, state=DELETING, state_description="", revision=volume.revision + 1)
            )
    draft.put(tables.full_purges, replace(purge, removed_ns=draft.day_ns))
