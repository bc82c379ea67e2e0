"""Operations about replicated databases. Pure."""

from daemon.api.access import InNamespace, OwnNode, Target
from daemon.api.base import Answer, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.storage.database import Activity, Ask, Reply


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


# fmt: off
DATABASE_STATUS = Operation(
    "Database.Status", DatabaseQuery, DatabaseResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("job", "job_id")), http="GET /v1/encamp/job/{job_id}/databases")
DATABASE_HANDOVER = Operation(
    "Database.Handover", HandoverRequest, HandoverResponse, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("job", "job_id")), http="PUT /v1/encamp/job/{job_id}/handover")
NODE_BRIEF_INSTANCE = Operation(
    "Node.BriefInstance", InstanceRequest, BriefingResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
NODE_ASK_STORE = Operation(
    "Node.AskStore", InstanceRequest, InstanceResponse, Kind.IDEMPOTENT, needs=OwnNode(), http=None,
    is_urgent=True)
# fmt: on
