"""Apply: stops a run without an evaluation, so that it ends in the entry in which its parent ends or leaves. Pure."""

from msgspec.structs import replace

from daemon.model.enums import EvalStatus, JobStatus
from daemon.model.job import Job
from daemon.model.scheduling.stops import StopReason
from daemon.state.apply.draft import Draft
from daemon.state.apply.stops import stop_alloc
from daemon.state.colocated_runs import node_of_newest


def stop_run(draft: Draft, run: Job) -> None:
    """A run that has ended keeps its result."""
    if run.stop or run.status is JobStatus.DEAD:
        return
    draft.put_job(replace(run, stop=True, modify_index=draft.index, job_modify_index=draft.index))
    for evaluation in draft.tables.evals_of_job(run.key):
        if not evaluation.terminal:
            draft.end_eval(evaluation, EvalStatus.CANCELED, "the run was stopped")
    for alloc in list(draft.tables.allocs.by_job(run.key)):
        if not alloc.terminal:
            stop_alloc(draft, alloc, StopReason.JOB_STOPPED)


def stop_stranded_runs(draft: Draft) -> None:
    """The runs of a colocated job could not reach its services on another node."""
    tables = draft.tables
    for key in sorted(key for key in draft.job_keys if key in tables.job_index.run_ids):
        parent = tables.jobs.get(key)
        if parent is None or not parent.colocate:
            continue
        runs = (
            run for run in tables.runs_of(key) if run.is_colocated_run and run.status is not JobStatus.DEAD
        )
        allocs = [alloc for run in runs for alloc in tables.allocs.by_job(run.key) if not alloc.terminal]
        node_id = node_of_newest(tables.allocs.by_job(key, brief=True)) if allocs else ""
        for alloc in allocs:
            if node_id not in ("", alloc.node_id):
                stop_alloc(draft, alloc, StopReason.PARENT_LEFT)
