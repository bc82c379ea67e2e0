"""Messages of operators about the servers themselves. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.autopilot import AutopilotConfig
from daemon.model.server import ServerHealth


class MembersResponse(Answer, frozen=True, kw_only=True):
    """The servers of the cluster, as the answering server sees them."""

    #: of the server that answers.
    server_id: str = ""
    cluster_id: str = ""
    region: str = ""
    #: the newest schema of log entries that all servers can read.
    feature_level: int = 1
    servers: tuple[ServerHealth, ...] = ()


class Features(Answer, frozen=True, kw_only=True):
    """What a command must know of a cluster to write a job for it."""

    #: mapped ports respond only at their own addresses, unless they have `all_addresses`.
    has_private_ports: bool = False
    #: mapped ports respond to no stranger, unless their job says so.
    guards_ports: bool = False
    #: a node has a public address as its own.
    has_public_nodes: bool = False
    #: the lowest feature level of the servers and of the nodes that are not down.
    common_level: int = 0
    #: that of the servers alone; 0: below 6.
    feature_level: int = 0
    has_private_network: bool = False


class HealthResponse(Answer, frozen=True, kw_only=True):
    """What the autopilot finds. `failure_tolerance`: how many more voters may fail before the cluster loses its
    leader."""

    healthy: bool = False
    failure_tolerance: int = 0
    servers: tuple[ServerHealth, ...] = ()


class AutopilotConfigRequest(Write, frozen=True, kw_only=True):
    """Replace the autopilot's settings. `cas`: only if `modify_index` is still their index (0: they were never set)."""

    config: AutopilotConfig
    cas: bool = False
    modify_index: int = 0


class AutopilotConfigResponse(Answer, frozen=True, kw_only=True):
    """The settings."""

    config: AutopilotConfig


class PeerRequest(Write, frozen=True, kw_only=True):
    """Act on one server, named by its id, a unique prefix of the id, or its name. "": the leader chooses one."""

    id: str = ""


class PeerResponse(Answer, frozen=True, kw_only=True):
    """The server that was chosen, and its health."""

    server: ServerHealth


class RecoverRequest(Write, frozen=True, kw_only=True):
    """Let the server that is asked continue alone. Without `confirmed` it only reports what would be lost."""

    confirmed: bool = False


class RecoverResponse(Answer, frozen=True, kw_only=True):
    """The state of the servers. `replaces`: the cluster that was given up, "" when nothing was done."""

    cluster_id: str
    replaces: str = ""
    #: time of the last change that this server knows.
    time_ns: int = 0
    servers: tuple[ServerHealth, ...] = ()


class MembersRequest(Query, frozen=True, kw_only=True):
    """Ask for the servers of the cluster. `wan`: and for those of all other regions."""

    wan: bool = False


# fmt: off
SERVER_MEMBERS = Operation(
    "Status.Members", MembersRequest, MembersResponse, Kind.READ,
    needs=InCluster("node:read"), http="GET /v1/agent/members")
FEATURES = Operation(
    "Status.Features", Query, Features, Kind.READ, needs=InCluster("status:read"), http=None)
SERVER_HEALTH = Operation(
    "Operator.ServerHealth", Query, HealthResponse, Kind.LEADER_READ,
    needs=InCluster("operator:read"), http="GET /v1/operator/autopilot/health")
AUTOPILOT_GET_CONFIG = Operation(
    "Operator.AutopilotGetConfiguration", Query, AutopilotConfigResponse, Kind.READ,
    needs=InCluster("operator:read"), http="GET /v1/operator/autopilot/configuration")
AUTOPILOT_SET_CONFIG = Operation(
    "Operator.AutopilotSetConfiguration", AutopilotConfigRequest, AutopilotConfigResponse, Kind.WRITE,
    needs=InCluster("operator:write"), http="PUT /v1/operator/autopilot/configuration")
RAFT_REMOVE_PEER = Operation(
    "Operator.RaftRemovePeerByID", PeerRequest, PeerResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("cluster:manage"), http="DELETE /v1/operator/raft/peer")
RAFT_TRANSFER = Operation(
    "Operator.TransferLeadershipToPeer", PeerRequest, PeerResponse, Kind.AT_MOST_ONCE,
    needs=InCluster("cluster:manage"), http="PUT /v1/operator/raft/transfer-leadership")
OPERATOR_RECOVER = Operation(
    "Operator.Recover", RecoverRequest, RecoverResponse, Kind.WRITE, served_by="agent",
    needs=InCluster("cluster:manage"), http=None)
