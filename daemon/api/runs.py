"""Messages about one-off runs. Pure."""

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation


class RunOnceRequest(Write, frozen=True, kw_only=True):
    """Run one task of a group in a new allocation. Unless the run is detached, it waits for `Allocations.Attach`."""

    job_id: str
    group: str
    #: "": the group's main task.
    task: str = ""
    #: (): the task's own.
    command: tuple[str, ...] = ()
    env: dict[str, str] = {}
    #: 0: as the task has.
    memory_mb: int = 0
    #: 0: 24 hours.
    timeout_ns: int = 0
    #: also mount the volumes that have exactly one writer.
    all_volumes: bool = False
    detach: bool = False
    tty: bool = False


class RunOnceResponse(Answer, frozen=True, kw_only=True):
    job_id: str
    eval_id: str
    task: str
    #: the volumes, folders and host paths that exactly one instance writes. Only `all_volumes` gives them to the run.
    exclusive_data: tuple[str, ...] = ()


class RunWithdrawRequest(Write, frozen=True, kw_only=True):
    """Stop a one-off run, and remove it."""

    job_id: str


class AttachRequest(Query, frozen=True, kw_only=True):
    """Start the task of a one-off run, and be its client. The frames are those of `Allocations.Exec`."""

    id: str
    task: str
    #: the size of the terminal, if the run has one.
    rows: int = 0
    columns: int = 0


# fmt: off
#: both handlers also require what `exec` needs.
RUN_ONCE = Operation(
    "Job.RunOnce", RunOnceRequest, RunOnceResponse, Kind.WRITE,
    needs=InNamespace("dispatch-job", of=Target("job", "job_id")), http="PUT /v1/encamp/job/{job_id}/once")
RUN_WITHDRAW = Operation(
    "Job.WithdrawRun", RunWithdrawRequest, Empty, Kind.WRITE,
    needs=InNamespace("dispatch-job", of=Target("job", "job_id")), http="DELETE /v1/encamp/job/{job_id}/once")
#: it also needs dispatch-job.
ALLOC_ATTACH = Operation(
    "Allocations.Attach", AttachRequest, Empty, Kind.AT_MOST_ONCE, served_by="node", is_stream=True,
    needs=InNamespace("alloc-exec", of=Target("allocation")),
    http="GET /v1/encamp/allocation/{id}/attach", needs_heartbeats=True)
