"""Messages between servers, and about them. Pure."""

from daemon.api.access import Servers
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.server import ServerRecord


class ServerStatusResponse(Answer, frozen=True, kw_only=True):
    """What a server tells a server that may want to join it."""

    server: ServerRecord
    #: "": the server does not belong to a cluster yet.
    cluster_id: str = ""
    #: how many servers it waits for before a cluster is founded.
    bootstrap_expect: int = 0
    #: ids of the first servers of its cluster, and the first entries of their logs; set only when it is one of
    #: them.
    founders: tuple[str, ...] = ()
    beginning: bytes = b""
    #: `host:port` at which it gossips with its region; "" while it does not.
    gossip_address: str = ""
    #: the same for the gossip of all regions.
    gossip_wan_address: str = ""
    region: str = ""


class PledgeRequest(Write, frozen=True, kw_only=True):
    """Ask a server to promise that it will be one of the first servers of the founder's cluster, and of no other
    cluster."""

    founder: str


class PledgeResponse(Answer, frozen=True, kw_only=True):
    """Whether the server promises. If not, `promised_to` names the founder that has its promise already."""

    granted: bool = False
    promised_to: str = ""


class ServerRegisterRequest(Write, frozen=True, kw_only=True):
    """A server tells its cluster what it is and where it listens. A new server becomes a member by this."""

    server: ServerRecord
    cluster_id: str
    #: the server has never been a member.
    is_new: bool = False


class ServerRegisterResponse(Answer, frozen=True, kw_only=True):
    """All servers that the cluster knows. A new server must be able to answer them before it has any state."""

    servers: tuple[ServerRecord, ...] = ()


class RaftSnapshotRequest(Wire, frozen=True, kw_only=True):
    """Announces a snapshot, which follows as data. `head` is the message of the consensus layer."""

    head: bytes


class RelayRequest(Wire, frozen=True, kw_only=True):
    """A request that the calling server received from its own caller, unchanged."""

    method: str
    body: bytes
    timeout_s: float


class RelayResponse(Wire, frozen=True, kw_only=True):
    """The answer to the relayed request."""

    body: bytes


class WorkerLendRequest(Wire, frozen=True, kw_only=True):
    """Lend an evaluation worker of a follower to the leader. Work and results travel as data."""

    name: str


# fmt: off
SERVER_STATUS = Operation(
    "Server.Status", Query, ServerStatusResponse, Kind.READ, served_by="agent",
    needs=Servers(), http=None)
SERVER_PLEDGE = Operation(
    "Server.Pledge", PledgeRequest, PledgeResponse, Kind.IDEMPOTENT, needs=Servers(), http=None, served_by="agent")
SERVER_REGISTER = Operation(
    "Server.Register", ServerRegisterRequest, ServerRegisterResponse, Kind.IDEMPOTENT, needs=Servers(), http=None)
RAFT_SNAPSHOT = Operation(
    "Raft.Snapshot", RaftSnapshotRequest, Empty, Kind.IDEMPOTENT, served_by="agent", is_stream=True,
    needs=Servers(), http=None)
SERVER_RELAY = Operation(
    "Server.Relay", RelayRequest, RelayResponse, Kind.AT_MOST_ONCE, needs=Servers(), http=None, served_by="agent")
WORKER_LEND = Operation(
    "Worker.Lend", WorkerLendRequest, Empty, Kind.AT_MOST_ONCE, served_by="agent", is_stream=True,
    needs=Servers(), http=None)
