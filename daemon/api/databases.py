"""Operations about replicated databases. Pure."""

from enum import StrEnum

from daemon.api.access import InNamespace, OwnNode, Target
from daemon.api.base import Answer, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.storage.backup import ExpectedStorage, RepositoryAccess
from daemon.model.storage.database import Activity, Ask, Reply
from daemon.model.storage.wal_archive import Archive


class DatabaseQuery(Query, frozen=True, kw_only=True):
    """The databases of a job, or only that of one group."""

    job_id: str
    group: str = ""


class InstanceStatus(Wire, frozen=True, kw_only=True):
    """One member."""

    node_name: str
    #: "": none runs.
    alloc_id: str = ""
    is_primary: bool = False
    activity: Activity = Activity.STOPPED
    #: it has every acknowledged commit.
    is_safe: bool = False
    #: behind the primary's last known position; None: unknown.
    lag_bytes: int | None = None
    timeline: int = 0


class DatabaseStatus(Wire, frozen=True, kw_only=True):
    """One database."""

    group: str
    is_writable: bool = False
    #: a standby could take over now, and nothing would be lost; or it is writable and asks for none.
    is_protected: bool = False
    #: in words, with the remedy if something is wrong.
    verdict: str = ""
    instances: tuple[InstanceStatus, ...] = ()
    #: every moment between these times of day can be restored; 0: none can.
    restorable_from_ns: int = 0
    restorable_until_ns: int = 0
    #: so can moments from this one on, before a restore or a gap, as far as their log was archived; 0: none.
    earlier_from_ns: int = 0
    #: why none can, or why the archive does not go on.
    archive_problem: str = ""
    #: new commits should be restorable, and are not.
    is_archive_failing: bool = False
    #: the names of the volumes that keep the data of former instances, or from before a restore.
    superseded: tuple[str, ...] = ()


class DatabaseResponse(Answer, frozen=True, kw_only=True):
    databases: tuple[DatabaseStatus, ...] = ()


class HandoverRequest(Write, frozen=True, kw_only=True):
    """Make a standby the primary."""

    job_id: str
    group: str = ""
    #: the name of its node; "": the best one.
    node: str = ""
    #: there is no primary, and the standby may lack commits.
    force: bool = False
    #: only say what would happen.
    dry_run: bool = False


class HandoverResponse(Answer, frozen=True, kw_only=True):
    group: str = ""
    node_name: str = ""
    #: what is given up; "": nothing.
    loss: str = ""


class DatabaseRestoreRequest(Write, frozen=True, kw_only=True):
    """Replace the data by what it was at this time of day."""

    job_id: str
    group: str = ""
    time_ns: int
    dry_run: bool = False


class DatabaseCopyRequest(Write, frozen=True, kw_only=True):
    """Replace the data by the newest that the backups of another database have."""

    job_id: str
    group: str = ""
    source_namespace: str = ""
    source_job_id: str
    source_group: str = ""
    dry_run: bool = False


class DatabaseRestorePlan(Answer, frozen=True, kw_only=True):
    """The restore of this volume brings the data of `time_ns`."""

    group: str = ""
    volume_id: str = ""
    time_ns: int = 0
    #: the archive has not reached that time yet, so it cannot begin.
    is_awaited: bool = False


class InstanceRequest(Write, frozen=True, kw_only=True):
    """A node asks for one of its instances."""

    node_id: str
    secret_id: str
    alloc_id: str
    ask: Ask = Ask()


class InstanceResponse(Answer, frozen=True, kw_only=True):
    reply: Reply = Reply()


class BriefingResponse(Answer, frozen=True, kw_only=True):
    member: str
    password: str

    def __repr__(self) -> str:
        """Without the password."""
        return f"BriefingResponse({self.member})"


class ArchiveReport(Write, frozen=True, kw_only=True):
    """A node says what it has done since its last order, and asks for the next."""

    node_id: str
    secret_id: str
    alloc_id: str
    archive: Archive = Archive()


class Duty(StrEnum):
    """What a node does with the spool of an instance."""

    WAIT = "wait"
    #: remove it, because no log is wanted.
    DISCARD = "discard"
    #: remove what the primary's node has uploaded.
    TRIM = "trim"
    UPLOAD = "upload"


class ArchiveOrder(Answer, frozen=True, kw_only=True):
    storage_id: str
    duty: Duty = Duty.WAIT
    line: str = ""
    #: the position up to which the log is archived.
    end: int = 0
    #: the rest is for an upload. This is the repository of the volume.
    access: RepositoryAccess | None = None
    expected: ExpectedStorage = ExpectedStorage()
    cluster: str = ""
    #: the clusters whose uploads may be removed, and the time of day from which the log must stay.
    removable: tuple[str, ...] = ()
    kept_from_ns: int = 0


# fmt: off
DATABASE_STATUS = Operation(
    "Database.Status", DatabaseQuery, DatabaseResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("job", "job_id")), http="GET /v1/encamp/job/{job_id}/databases")
DATABASE_HANDOVER = Operation(
    "Database.Handover", HandoverRequest, HandoverResponse, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("job", "job_id")), http="PUT /v1/encamp/job/{job_id}/handover")
DATABASE_RESTORE = Operation(
    "Database.Restore", DatabaseRestoreRequest, DatabaseRestorePlan, Kind.WRITE,
    needs=InNamespace("host-volume-restore", of=Target("job", "job_id")), http=None)
#: it also needs host-volume-export in the namespace of the source.
DATABASE_COPY = Operation(
    "Database.Copy", DatabaseCopyRequest, DatabaseRestorePlan, Kind.WRITE,
    needs=InNamespace("host-volume-restore", of=Target("job", "job_id")), http=None)
NODE_REPORT_ARCHIVE = Operation(
    "Node.ReportArchive", ArchiveReport, ArchiveOrder, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_BRIEF_INSTANCE = Operation(
    "Node.BriefInstance", InstanceRequest, BriefingResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_ASK_STORE = Operation(
    "Node.AskStore", InstanceRequest, InstanceResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None,
    is_urgent=True)
# fmt: on
