"""Messages about the private network. Pure."""

from daemon.api.access import InCluster, OwnNode, Servers, Target
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.networking.private_network import Attachment, Directory, NetworkSettings, PairStatus, Roster

#: how long a caller waits for an operation for which the leader asks every node, also those that hang.
ASKING_NODES_S = 45.0


class NetworkEnableRequest(Write, frozen=True, kw_only=True):
    """Turn the network on. Without a subnet or a port: that of the running network, or the default."""

    subnet: str = ""
    port: int = 0
    #: also if some nodes cannot take part.
    force: bool = False


class NetworkDisableRequest(Write, frozen=True, kw_only=True):
    """Turn the network off."""

    #: also if routes or the mesh lead to nodes behind NAT.
    force: bool = False


class NodeObstacle(Wire, frozen=True, kw_only=True):
    """Why a node cannot take part, with the remedy."""

    node_id: str
    name: str
    reason: str


class NetworkEnableResponse(Answer, frozen=True, kw_only=True):
    """The settings of the private network, and the nodes that were left out."""

    subnet: str = ""
    port: int = 0
    was_enabled: bool = False
    #: the nodes that are down, or were passed over by `force`. They join as soon as they can.
    left_out: tuple[NodeObstacle, ...] = ()


class NetworkNodeStatus(Wire, frozen=True, kw_only=True):
    """One node of the region. Without a subnet, it is no member."""

    node_id: str
    name: str
    subnet: str = ""
    #: `kernel` or `wireguard-go`.
    implementation: str = ""
    endpoints: tuple[str, ...] = ()
    is_behind_nat: bool = False
    is_down: bool = False
    #: why it takes no part, or why its pairs are not known.
    problem: str = ""
    allocations: int = 0
    pairs: tuple[PairStatus, ...] = ()


class NetworkStatusResponse(Answer, frozen=True, kw_only=True):
    """The network as its nodes see it now."""

    is_enabled: bool = False
    subnet: str = ""
    port: int = 0
    nodes: tuple[NetworkNodeStatus, ...] = ()


class NodeNetworkCheckRequest(IdQuery, frozen=True, kw_only=True):
    """From a server to the node `id`: could it take part? It changes nothing."""

    settings: NetworkSettings = NetworkSettings()


class NodeNetworkResponse(Answer, frozen=True, kw_only=True):
    """One node's part of a check or of the status."""

    problem: str = ""
    implementation: str = ""
    pairs: tuple[PairStatus, ...] = ()


class NetworkWatchRequest(Query, frozen=True, kw_only=True):
    """A node waits for a map that differs from the one it has."""

    node_id: str
    secret_id: str
    #: a server with an older state must not respond.
    known_index: int = 0
    roster_version: str = ""
    directory_version: str = ""


class NetworkWatchResponse(Answer, frozen=True, kw_only=True):
    """The parts that have changed, both of the state at `index`."""

    roster_version: str = ""
    directory_version: str = ""
    roster: Roster | None = None
    directory: Directory | None = None


class NetworkReportRequest(Write, frozen=True, kw_only=True):
    """All that a node has in the network. The first report makes it a member."""

    node_id: str
    secret_id: str
    #: of the map that the node has. A report that another one has overtaken is refused.
    known_index: int = 0
    public_key: str = ""
    endpoints: tuple[str, ...] = ()
    #: the one that it has had, which it keeps if that is free; 0: none.
    slot: int = 0
    #: only their ids, addresses and `is_listed` count.
    attachments: tuple[Attachment, ...] = ()
    #: node id -> the endpoint at which that node responds, if the map does not reflect it.
    sightings: dict[str, str] = {}


_MANAGE = InCluster("cluster:manage")

# fmt: off
NETWORK_ENABLE = Operation(
    "Network.Enable", NetworkEnableRequest, NetworkEnableResponse, Kind.WRITE, needs=_MANAGE, http="PUT /v1/network")
NETWORK_DISABLE = Operation(
    "Network.Disable", NetworkDisableRequest, Empty, Kind.WRITE, needs=_MANAGE, http="DELETE /v1/network")
NETWORK_STATUS = Operation(
    "Network.Status", Query, NetworkStatusResponse, Kind.LEADER_READ,
    needs=InCluster("node:read"), http="GET /v1/network")
NODE_NETWORK_CHECK = Operation(
    "ClientNetwork.Check", NodeNetworkCheckRequest, NodeNetworkResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
NODE_NETWORK_STATUS = Operation(
    "ClientNetwork.Status", IdQuery, NodeNetworkResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
NODE_WATCH_NETWORK = Operation(
    "Node.WatchNetwork", NetworkWatchRequest, NetworkWatchResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_REPORT_NETWORK = Operation(
    "Node.ReportNetwork", NetworkReportRequest, Empty, Kind.WRITE, needs=OwnNode(), http=None)
