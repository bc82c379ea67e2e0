"""Messages about restarting a job in batches. Pure.

Theory: each call takes one step, and returns a cursor for the next. So the servers make all decisions, but store
nothing: a restart survives an election, and it ends as soon as its client stops calling.
"""

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, Write
from daemon.api.operation import Kind, Operation


class JobRestartRequest(Write, frozen=True, kw_only=True):
    """Begin the next batch, or wait a moment for the current one. All calls of a restart have the same options."""

    job_id: str
    #: that of the previous answer; "": a new restart.
    cursor: str = ""
    #: give up waiting for the current batch.
    skip_batch: bool = False
    #: a number, or a percentage of all allocations. "100%" passes the disruption budget.
    batch_size: str = "1"
    group: str = ""
    task: str = ""
    all_tasks: bool = False
    reschedule: bool = False


class JobRestartResponse(Answer, frozen=True, kw_only=True):
    """One step of restarting a job in batches. Call again with its `Cursor` until that is empty."""

    cursor: str = ""
    #: the allocations of the whole restart, and those that have not been in a batch yet.
    total: int = 0
    remaining: int = 0
    #: allocation ids: of the batch that this step has begun, of those that are back now, and of those that are not yet.
    begun: tuple[str, ...] = ()
    finished: tuple[str, ...] = ()
    pending: tuple[str, ...] = ()
    #: why the disruption budget allows no further batch.
    waiting: str = ""
    #: why the current batch has failed. The next call continues with the remaining allocations.
    failure: str = ""
    warnings: tuple[str, ...] = ()


# fmt: off
JOB_RESTART = Operation(
    "Job.Restart", JobRestartRequest, JobRestartResponse, Kind.IDEMPOTENT,
    needs=InNamespace("alloc-lifecycle", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/restart")
