"""Messages about the history of a job's releases, and its lock. Pure."""

from enum import StrEnum

from daemon.api.access import InNamespace, Target
from daemon.api.base import Answer, Empty, IdQuery, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.releases.history import ReleaseLock, VersionRecord


class VersionStatus(StrEnum):
    DEPLOYING = "deploying"
    STABLE = "stable"
    FAILED = "failed"
    #: it was superseded, or its job has no deployments.
    UNPROVEN = "unproven"
    #: only its record is left, so no revert can return to it.
    EXPIRED = "expired"


class ListedVersion(Wire, frozen=True, kw_only=True):
    record: VersionRecord
    status: VersionStatus


class JobReleasesResponse(Answer, frozen=True, kw_only=True):
    """`versions`: the newest first."""

    versions: tuple[ListedVersion, ...] = ()
    lock: ReleaseLock | None = None


class JobLockRequest(Write, frozen=True, kw_only=True):
    """Refuse new releases of a job and changes of its values, or with `unlock` allow them again."""

    job_id: str
    message: str = ""
    unlock: bool = False


# fmt: off
JOB_RELEASES = Operation(
    "Job.Releases", IdQuery, JobReleasesResponse, Kind.READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/releases")
JOB_LOCK = Operation(
    "Job.Lock", JobLockRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("job", "job_id")), http="PUT /v1/encamp/job/{job_id}/lock")
