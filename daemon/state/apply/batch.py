"""Apply: retries of batch jobs, and the results of their allocations. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, NotFound
from daemon.model.runs.completion import counted_version, did_its_work
from daemon.state.apply import kept_work
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.jobs import add_version, carry_source
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRetry, ResultPut


@applies(JobRetry)
def apply_retry(draft: Draft, command: JobRetry) -> None:
    """What has failed or was stopped stays with the old version, so the scheduler places it again."""
    stored = draft.tables.jobs.get(command.job.key)
    if stored is None or stored.job_modify_index != command.enforce_index:
        draft.changes.result = Conflict(f"job {command.job.id!r} has changed meanwhile; try again")
        return
    version = counted_version(stored)
    staying = [
        alloc.id
        for alloc in draft.tables.allocs.by_job(stored.key)
        if alloc.job_version == version and (did_its_work(alloc) or not alloc.terminal)
    ]
    job = add_version(draft, stored, command.job, None)
    allocs = filter(None, map(draft.tables.allocs.bare, staying))
    kept_work.move(draft, job, [alloc for alloc in allocs if alloc.job_version == version])
    if command.keeps_source:
        carry_source(draft, stored, job)
    draft.put_eval(replace(command.evaluation, job_modify_index=job.job_modify_index))
    draft.changes.result = JobRegistered(
        job_modify_index=job.job_modify_index,
        version=job.version,
        changed=True,
        eval_id=command.evaluation.id,
    )


@applies(ResultPut)
def apply_result_put(draft: Draft, command: ResultPut) -> None:
    alloc = draft.tables.allocs.bare(command.result.alloc_id)
    if alloc is None:
        draft.changes.result = NotFound(f"there is no allocation {command.result.alloc_id} any more")
    elif alloc.client_terminal:
        draft.changes.result = Conflict(f"allocation {alloc.id[:8]} is {alloc.client_status} already")
    else:
        draft.put(draft.tables.results, command.result)
