"""Messages about rehearsals. Pure."""

from typing import Annotated

from msgspec import Meta

from daemon.api.access import InNamespace, Target
from daemon.api.alloc_files import ExecRequest
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.job import Job
from daemon.model.releases.rehearsal import JobRehearsals

_Name = Annotated[str, Meta(max_length=256)]


class RehearseRequest(Write, frozen=True, kw_only=True):
    """Begin a rehearsal. Its `create_index` is the index of the response."""

    job_id: str
    #: the version to try in place of the stored one.
    upgrade: Job | None = None
    action: _Name = ""
    #: a name or an id; "": the servers choose.
    node: _Name = ""
    #: 0: 30 minutes.
    timeout_ns: int = 0


class RehearsalCancelRequest(Write, frozen=True, kw_only=True):
    """End the job's rehearsal, and delete its copy."""

    job_id: str


class RehearsalListRequest(Query, frozen=True, kw_only=True):
    #: "": all jobs of the namespace.
    job_id: str = ""


class RehearsalListResponse(Answer, frozen=True, kw_only=True):
    jobs: tuple[JobRehearsals, ...] = ()


class ActionProgress(Answer, frozen=True, kw_only=True):
    """How far the action of a rehearsal is in one allocation."""

    has_ended: bool = False
    #: such as "exit code 1"; "": it has not failed.
    failure: str = ""
    output: str = ""


# fmt: off
#: an action also needs what `exec` needs; an upgrade needs host-volume-export, and what a submission needs.
REHEARSE = Operation(
    "Job.Rehearse", RehearseRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-restore", of=Target("job", "job_id")), http=None)
REHEARSAL_CANCEL = Operation(
    "Job.CancelRehearsal", RehearsalCancelRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-restore"), http=None)
REHEARSAL_LIST = Operation(
    "Job.Rehearsals", RehearsalListRequest, RehearsalListResponse, Kind.READ,
    needs=InNamespace("host-volume-read"), http="GET /v1/encamp/rehearsals")
#: the first call starts the action that the copy names. Of the request, only `id` counts.
ALLOC_REHEARSE_ACTION = Operation(
    "Allocations.RehearseAction", ExecRequest, ActionProgress, Kind.IDEMPOTENT, served_by="node",
    needs=InNamespace("alloc-exec", of=Target("allocation")), http=None)
