"""Messages about the launches of a periodic or parameterized job, by outcome. Pure."""

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, IdQuery
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.summary import LaunchCounts


class LaunchStub(Wire, frozen=True, kw_only=True):
    """A launch in a list. Times are times of day."""

    id: str
    #: one of LAUNCH_OUTCOMES.
    outcome: str
    submit_time_ns: int = 0
    #: 0: it is queued or running.
    end_time_ns: int = 0
    #: what its dispatch has given.
    meta: dict[str, str] = {}
    #: why it has failed, in one line, without output of its tasks.
    cause: str = ""


class LaunchListRequest(IdQuery, frozen=True, kw_only=True):
    """The launches of the job `id`; with an `outcome`, only those that have it."""

    outcome: str = ""


class LaunchListResponse(Answer, frozen=True, kw_only=True):
    """The oldest first. Only the first page has `counts`, which cover all pages and all outcomes."""

    launches: tuple[LaunchStub, ...] = ()
    counts: LaunchCounts | None = None


# fmt: off
JOB_LAUNCHES = Operation(
    "Job.Launches", LaunchListRequest, LaunchListResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/launches")
