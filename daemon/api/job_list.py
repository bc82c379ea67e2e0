"""The list of jobs. Pure.

Theory: `job status` is the most frequent command. This module is separate so that it loads no other messages about
jobs.
"""

from daemon.api.access import Filtered
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.summary import GroupSummary


class JobListRequest(Query, frozen=True, kw_only=True):
    """Jobs by prefix. Jobs with a parent are left out, unless the caller asks for all (`children`) or for those of one
    `parent`."""

    children: bool = False
    parent: str = ""
    #: also send each job itself; without the right to read it, it has no groups.
    whole: bool = False


class JobChildren(Wire, frozen=True, kw_only=True):
    """How many children of a periodic or parameterized job the state still has, by status."""

    pending: int = 0
    running: int = 0
    dead: int = 0


class JobStub(Wire, frozen=True, kw_only=True):
    """A job in a list."""

    id: str
    name: str
    namespace: str
    type: str
    priority: int
    status: str
    status_description: str = ""
    stop: bool = False
    parent_id: str = ""
    node_pool: str = "default"
    datacenters: tuple[str, ...] = ()
    version: int = 0
    submit_time_ns: int = 0
    create_index: int = 0
    modify_index: int = 0
    job_modify_index: int = 0
    job_summary: dict[str, GroupSummary] = {}
    periodic: bool = False
    parameterized_job: bool = False
    children: JobChildren | None = None
    #: a value of JobHealth. A string, so that later values can be read.
    health: str = ""


class WholeJobStub(JobStub, frozen=True, kw_only=True):
    """A job in a list, with the job itself. That is encoded, so that this module need not load its struct."""

    encoded_job: bytes


class JobListResponse(Answer, frozen=True, kw_only=True):
    """Jobs in the order of (namespace, id)."""

    jobs: tuple[JobStub, ...] = ()
    #: in the place of `jobs`, if the request asks for that.
    whole: tuple[WholeJobStub, ...] = ()


# fmt: off
JOB_LIST = Operation(
    "Job.List", JobListRequest, JobListResponse, Kind.READ, needs=Filtered("list-jobs"), http="GET /v1/jobs")
