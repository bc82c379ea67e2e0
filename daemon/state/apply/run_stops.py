"""Apply: stops a run without an evaluation, so that it ends in the same entry as its parent. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.enums import EvalStatus, JobStatus
from daemon.model.job import Job
from daemon.model.stops import StopReason
from daemon.state.apply.draft import Draft
from daemon.state.apply.stops import stop_alloc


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
