"""Messages about the failure history of jobs. Pure."""

from daemon.api.access import InNamespace
from daemon.api.base import Answer, IdQuery
from daemon.api.operation import Kind, Operation
from daemon.model.monitoring.failure import Failure


class FailuresResponse(Answer, frozen=True, kw_only=True):
    """The latest first. `job_id`: the job whose history this is; for a launch, its parent."""

    job_id: str = ""
    failures: tuple[Failure, ...] = ()
    #: the caller lacks `read-logs`.
    output_hidden: bool = False


# fmt: off
#: it has no target, because the history outlasts a job that was garbage collected.
JOB_FAILURES = Operation(
    "Job.Failures", IdQuery, FailuresResponse, Kind.READ,
    needs=InNamespace("read-job"), http="GET /v1/job/{id}/failures")
