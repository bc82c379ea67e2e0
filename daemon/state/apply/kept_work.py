"""Apply: moves the completed allocations of a batch job to its newest version. Pure."""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.runs.completion import counted_version
from daemon.state import kept_work, since
from daemon.state.apply.draft import Draft


def keep_completed(draft: Draft, stored: Job, job: Job, *, is_revert: bool) -> None:
    """`job` has just replaced `stored`. A start is a revert; a submission after a stop asks for all the work."""
    tables = draft.tables
    if stored.stop and (job.stop or is_revert) and tables.feature_level >= since.RESUMED_WORK:
        for version in tables.versions(job.key):
            if version.version == counted_version(stored):
                old, new = replace(version, stop=False), replace(job, stop=False)
                done = kept_work.kept(old, new, tables.allocs.by_job(job.key), tables.feature_level)
                # of a stopped job, those of the version before count
                move(draft, stored if job.stop else job, done)
        return
    move(draft, job, kept_work.kept(stored, job, tables.allocs.by_job(job.key), tables.feature_level))


def keep_if_superseded(draft: Draft, alloc: Allocation) -> None:
    """It has just completed, perhaps before the scheduler could update it in place."""
    tables = draft.tables
    job = tables.jobs.get((alloc.namespace, alloc.job_id))
    if job is None or job.version == alloc.job_version or alloc.server_terminal:
        return
    with_states = [tables.allocs.get(alloc.id) or alloc]
    for version in tables.old_versions.get(job.key) or ():
        if version.version == alloc.job_version:
            move(draft, job, kept_work.kept(version, job, with_states, tables.feature_level))


def move(draft: Draft, job: Job, allocs: Iterable[Allocation]) -> None:
    """Only the node of an allocation that still runs is told."""
    for alloc in allocs:
        after = replace(kept_work.moved(alloc, job), modify_index=draft.index)
        if not alloc.terminal:
            after = replace(after, alloc_modify_index=draft.index)
        draft.put_alloc(alloc, after)
