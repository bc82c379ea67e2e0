"""Messages about dynamic host volumes. Pure."""

from typing import ClassVar

from daemon.api.access import Filtered, InNamespace, OwnNode
from daemon.api.base import Answer, Empty, IdQuery, IdWrite, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.volume import DynamicVolume, VolumeClaim, VolumeOutcome


class VolumePutRequest(Write, frozen=True, kw_only=True):
    """Create, register or change a volume. `is_new`: the caller has made up its id."""

    newer: ClassVar[dict[str, int]] = {"is_another": 7}

    volume: DynamicVolume
    is_new: bool = False
    #: the client does not know the `backup` block, so the stored one stays.
    keeps_backup: bool = False
    #: a new volume without a node goes where this job has data in host paths.
    job_id: str = ""
    #: that job has data on a node, so the servers must not choose one.
    needs_known_node: bool = False
    #: it is for groups in the private network, so its node must be able to take them.
    is_private: bool = False
    #: other nodes may have volumes of its name.
    is_another: bool = False


class VolumeDeleteRequest(Write, frozen=True, kw_only=True):
    """Delete a volume. `force`: only forget it, and leave its data on the node."""

    id: str
    force: bool = False


class VolumeListResponse(Answer, frozen=True, kw_only=True):
    """Volumes by namespace, name and node."""

    volumes: tuple[DynamicVolume, ...] = ()


class VolumeResponse(Answer, frozen=True, kw_only=True):
    """One volume, with the allocations that use it and the claims of sticky groups."""

    volume: DynamicVolume
    allocations: tuple[Allocation, ...] = ()
    claims: tuple[VolumeClaim, ...] = ()
    #: the jobs whose data it has.
    bound_jobs: tuple[str, ...] = ()
    #: of the current step of its operation; 0: unknown.
    done_bytes: int = 0
    total_bytes: int = 0
    #: the names of the volumes that move with it, and of those with its earlier data, the oldest first.
    companions: tuple[str, ...] = ()
    superseded: tuple[str, ...] = ()
    repository: BackupRepository | None = None
    #: why its backups cannot work.
    backup_problem: str = ""
    #: the names of the other volumes of its application that have a `backup` block.
    backed_up_with: tuple[str, ...] = ()


class VolumeSummary(Wire, frozen=True, kw_only=True):
    """A volume with its node, its jobs and its backups."""

    volume: DynamicVolume
    node_name: str = ""
    #: its node is down or gone.
    is_lost: bool = False
    #: a new leader is still waiting for its node or, if that is lost, for one that could take it.
    is_unheard: bool = False
    #: its node is down after a drain or an orderly shutdown, and so may only be rebooting.
    is_shut_down: bool = False
    #: the jobs that use it, or have their data in it.
    jobs: tuple[str, ...] = ()
    #: the same without those that only read it.
    writers: tuple[str, ...] = ()
    #: the writers that no longer use it, for example after a service was renamed.
    former_writers: tuple[str, ...] = ()
    snapshots: int = 0
    #: a time of day; 0: never.
    last_backup_ns: int = 0
    backup_problem: str = ""
    #: see `Volumes.is_vacant`.
    is_vacant: bool = False


class JobVolume(Wire, frozen=True, kw_only=True):
    """A volume that a job has created or uses."""

    volume: DynamicVolume
    node_name: str = ""
    #: why it outlasts the job; "": it goes with the job.
    why_kept: str = ""
    #: why it cannot be deleted now, or "".
    obstacle: str = ""


class JobVolumesResponse(Answer, frozen=True, kw_only=True):
    """By name and node."""

    volumes: tuple[JobVolume, ...] = ()
    job_exists: bool = True
    #: the servers keep results of its batch work.
    has_results: bool = False
    #: the names of its encrypted values.
    values: tuple[str, ...] = ()
    #: such a purge is under way, or has ended lately.
    is_begun: bool = False
    #: changes with what would be deleted.
    id: str = ""


class PurgeRequest(Write, frozen=True, kw_only=True):
    """Delete the job `id` with its launches, values and volumes, if its plan is still the one with `plan_id`."""

    id: str
    plan_id: str = ""
    no_shutdown_delay: bool = False


class PurgeProgressResponse(Answer, frozen=True, kw_only=True):
    """It has succeeded when it has neither `waits_for` nor `failures`."""

    waits_for: str = ""
    #: how long `waits_for` may stay the same.
    patience_ns: int = 0
    failures: tuple[str, ...] = ()


class VolumeSummariesResponse(Answer, frozen=True, kw_only=True):
    """By namespace, name and node."""

    summaries: tuple[VolumeSummary, ...] = ()


class ClaimStub(Wire, frozen=True, kw_only=True):
    """A claim in a list."""

    id: str
    namespace: str
    job_id: str
    task_group_name: str
    alloc_id: str
    volume_id: str
    volume_name: str


class ClaimListRequest(Query, frozen=True, kw_only=True):
    """List the claims of sticky groups. Each field that is set must match."""

    job_id: str = ""
    task_group: str = ""
    volume_name: str = ""


class ClaimListResponse(Answer, frozen=True, kw_only=True):
    """Claims by id."""

    claims: tuple[ClaimStub, ...] = ()


class VolumeReportRequest(Write, frozen=True, kw_only=True):
    """A node tells what came of a volume."""

    node_id: str
    secret_id: str
    id: str
    outcome: VolumeOutcome


# fmt: off
VOLUME_PUT = Operation(
    "HostVolume.Put", VolumePutRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-create"), http="PUT /v1/volume/host/create")
VOLUME_DELETE = Operation(
    "HostVolume.Delete", VolumeDeleteRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-delete"), http="DELETE /v1/volume/host/{id}")
VOLUME_PLAN_PURGE = Operation(
    "HostVolume.PlanPurge", IdQuery, JobVolumesResponse, Kind.LEADER_READ,
    needs=InNamespace("host-volume-delete"), http="GET /v1/encamp/job/{id}/purge-plan")
VOLUME_PURGE = Operation(
    "HostVolume.Purge", PurgeRequest, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-delete"), http="PUT /v1/encamp/job/{id}/purge")
VOLUME_PURGE_PROGRESS = Operation(
    "HostVolume.PurgeProgress", IdQuery, PurgeProgressResponse, Kind.LEADER_READ,
    needs=InNamespace("host-volume-delete"), http="GET /v1/encamp/job/{id}/purge")
VOLUME_LIST = Operation(
    "HostVolume.List", Query, VolumeListResponse, Kind.READ, needs=Filtered("host-volume-read"), http="GET /v1/volumes")
VOLUME_SUMMARIES = Operation(
    "HostVolume.Summaries", Query, VolumeSummariesResponse, Kind.READ,
    needs=Filtered("host-volume-read"), http="GET /v1/volumes/summaries")
VOLUME_GET = Operation(
    "HostVolume.Get", IdQuery, VolumeResponse, Kind.READ,
    needs=InNamespace("host-volume-read"), http="GET /v1/volume/host/{id}")
CLAIM_LIST = Operation(
    "HostVolume.ListClaims", ClaimListRequest, ClaimListResponse, Kind.READ,
    needs=Filtered("host-volume-read"), http="GET /v1/volumes/claims")
#: the next allocation of the claim's group may then take another volume.
CLAIM_DELETE = Operation(
    "HostVolume.DeleteClaim", IdWrite, Empty, Kind.WRITE,
    needs=InNamespace("host-volume-delete"), http="DELETE /v1/volumes/claim/{id}")
#: a late copy does no harm: the node reports again whenever the record differs from what it knows.
NODE_REPORT_VOLUME = Operation(
    "Node.ReportVolume", VolumeReportRequest, Empty, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
