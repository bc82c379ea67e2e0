"""Messages about nodes, and messages that nodes send. Pure."""

from daemon.api.access import InCluster, OwnNode, Servers, Target
from daemon.api.base import Answer, Empty, EvalIdResponse, IdQuery, IdWrite, Query, Write
from daemon.api.devices import DeviceUsage
from daemon.api.operation import Kind, Operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import Node
from daemon.model.storage.csi import ControllerCall, CSIAttachment
from daemon.model.storage.volume import DynamicVolume
from daemon.model.write import WriteId


class NodeResponse(Answer, frozen=True, kw_only=True):
    """One node, its secret blanked, with the resources that its allocations use."""

    node: Node
    allocated_cpu: int = 0
    allocated_memory_mb: int = 0
    allocated_disk_mb: int = 0
    allocations: int = 0
    #: names of its dynamic host volumes.
    volumes: tuple[str, ...] = ()
    #: its part of the private network, if it is a member.
    private_subnet: str = ""


class NodeEligibilityRequest(Write, frozen=True, kw_only=True):
    """Allow or forbid new work on a node."""

    node_id: str
    eligibility: str


class DrainSpec(Wire, frozen=True, kw_only=True):
    """The requested drain. `deadline_ns`: 0 means no deadline, a negative number means at once."""

    deadline_ns: int = 0
    ignore_system_jobs: bool = False
    #: not in Nomad.
    move_volumes: bool = False


class NodeDrainRequest(Write, frozen=True, kw_only=True):
    """Start or change the drain of a node. Without `drain_spec`, end the drain; only then `mark_eligible` matters."""

    node_id: str
    drain_spec: DrainSpec | None = None
    mark_eligible: bool = False
    meta: dict[str, str] = {}


class NodeDrainResponse(Answer, frozen=True, kw_only=True):
    """`node_modify_index` is the index of the node after this change."""

    node_modify_index: int = 0
    eval_id: str = ""
    #: the outages that the drain cannot avoid.
    warnings: tuple[str, ...] = ()


class NodeWrite(Write, frozen=True, kw_only=True):
    """Act on one node."""

    node_id: str


class NodeEvalsResponse(Answer, frozen=True, kw_only=True):
    """The evaluations that a write has created, ordered by id."""

    eval_ids: tuple[str, ...] = ()


class CoreUsage(Wire, frozen=True, kw_only=True):
    """How one core has spent its time, in percent."""

    user: float = 0.0
    system: float = 0.0
    idle: float = 0.0


class HostStatsResponse(Answer, frozen=True, kw_only=True):
    """Current resource usage of the machine."""

    cpu_percent: float = 0.0
    memory_total_bytes: int = 0
    memory_used_bytes: int = 0
    memory_available_bytes: int = 0
    disk_total_bytes: int = 0
    disk_used_bytes: int = 0
    inodes_used_percent: float = 0.0
    uptime_s: float = 0.0
    timestamp_ns: int = 0
    devices: tuple[DeviceUsage, ...] = ()
    cores: tuple[CoreUsage, ...] = ()
    cpu_mhz: float = 0.0
    memory_free_bytes: int = 0
    #: the disk is that of the allocations' directory, `disk_path`.
    disk_available_bytes: int = 0
    disk_path: str = ""


class NodeRegisterRequest(Write, frozen=True, kw_only=True):
    """A node registers. The first secret that comes with a node id belongs to that node from then on."""

    node: Node


#: statuses of a heartbeat: the agent has not registered since its start; it is exiting while its tasks continue.
STARTING, STOPPING = "starting", "stopping"


class NodeHeartbeatRequest(Write, frozen=True, kw_only=True):
    """A heartbeat. `status` is `ready`, STARTING or STOPPING."""

    node_id: str
    secret_id: str
    status: str = "ready"


class NodeHeartbeatResponse(Answer, frozen=True, kw_only=True):
    """When to send the next heartbeat, how often to report, and whether to register again because the servers' record
    of the node is missing or out of date."""

    heartbeat_ttl_ns: int = 3_000_000_000
    report_interval_ns: int = 200_000_000
    register_again: bool = False
    #: report the state of every allocation again: the servers had lost contact with the node.
    report_all: bool = False
    #: RPC addresses of the region's servers.
    servers: tuple[str, ...] = ()
    #: the version of `PublicAddressesResponse`.
    addresses_version: str = ""


class PublicAddressesRequest(Query, frozen=True, kw_only=True):
    """A node asks whom its private ports must admit."""

    node_id: str
    secret_id: str


class PublicAddressesResponse(Answer, frozen=True, kw_only=True):
    """The public addresses of the region's nodes."""

    addresses: tuple[str, ...] = ()
    version: str = ""


class HeartbeatBatchRequest(Wire, frozen=True, kw_only=True):
    """Heartbeats that a follower has received, as the nodes have sent them. `timeout_s`: the time for each."""

    beats: tuple[bytes, ...]
    timeout_s: float


class HeartbeatResult(Wire, frozen=True, kw_only=True):
    """The answer to one heartbeat, or the error."""

    answer: bytes = b""
    failure: bytes = b""


class HeartbeatBatchResponse(Wire, frozen=True, kw_only=True):
    """One result for each heartbeat, in their order."""

    results: tuple[HeartbeatResult, ...] = ()


class Departure(Wire, frozen=True, kw_only=True):
    """The connection of a node has ended. `last`: its last heartbeat over that connection."""

    node_id: str
    last: WriteId


class NodesLeftRequest(Wire, frozen=True, kw_only=True):
    """Nodes that have lost their connection to a server."""

    departures: tuple[Departure, ...]


class NodeAllocsRequest(Query, frozen=True, kw_only=True):
    """Ask for the allocations that belong to a node. The query blocks until they change."""

    node_id: str
    secret_id: str
    #: the newest `state_index` that the node has received. A server with an older state must not answer.
    known_index: int = 0
    #: the cluster of the last answer that the node received; "" when it has received none since its agent started.
    cluster_id: str = ""
    #: the node has all allocations as of this `state_index`, and accepts a list of later changes only. 0: it does not.
    changed_after: int = 0


class NodeAllocsResponse(Answer, frozen=True, kw_only=True):
    """Allocation id -> alloc_modify_index. The servers have forgotten all other allocations that the node still has."""

    allocs: dict[str, int] = {}
    #: `allocs` has only the changes that the request has asked for, and the servers have forgotten none.
    is_partial: bool = False
    #: index of the log entry that this answer reflects.
    state_index: int = 0
    cluster_id: str = ""
    #: allocations that must not start yet: an allocation with the same name is still stopping on another node.
    held: tuple[str, ...] = ()
    #: all dynamic volumes of the node.
    volumes: tuple[DynamicVolume, ...] = ()
    #: its CSI volumes, and the controller calls that it shall make.
    csi_attachments: tuple[CSIAttachment, ...] = ()
    csi_calls: tuple[ControllerCall, ...] = ()
    #: some namespace has credentials for a registry, so a container asks for them before it starts.
    has_registry_logins: bool = False
    has_private_network: bool = False


class FetchAllocsRequest(Query, frozen=True, kw_only=True):
    """Ask for whole allocations whose indexes are newer than those that the node has."""

    node_id: str
    secret_id: str
    alloc_ids: tuple[str, ...]
    #: as in NodeAllocsRequest.
    known_index: int = 0


class FetchAllocsResponse(Answer, frozen=True, kw_only=True):
    """The allocations, and each job version that they refer to, once."""

    allocations: tuple[Allocation, ...] = ()
    jobs: tuple[Job, ...] = ()


class NodeUpdateAllocRequest(Write, frozen=True, kw_only=True):
    """A batch of what a node reports about its allocations. The fields that count are those of
    daemon.state.commands.ClientUpdate."""

    node_id: str
    secret_id: str
    updates: tuple[Allocation, ...]
    #: the node's clock at the moment of sending.
    sent_at_ns: int = 0
    #: allocation id -> all instances of its services, for those that have services.
    services: dict[str, tuple[ServiceInstance, ...]] = {}


# fmt: off
NODE_GET = Operation(
    "Node.GetNode", IdQuery, NodeResponse, Kind.READ,
    needs=InCluster("node:read", of=Target("node"), or_own_node=True), http="GET /v1/node/{id}")
NODE_ELIGIBILITY = Operation(
    "Node.UpdateEligibility", NodeEligibilityRequest, EvalIdResponse, Kind.WRITE,
    needs=InCluster("node:write", of=Target("node", "node_id")), http="PUT /v1/node/{node_id}/eligibility")
NODE_DRAIN = Operation(
    "Node.UpdateDrain", NodeDrainRequest, NodeDrainResponse, Kind.WRITE,
    needs=InCluster("node:write", of=Target("node", "node_id"), or_own_node=True), http="PUT /v1/node/{node_id}/drain")
NODE_EVALUATE = Operation(
    "Node.Evaluate", NodeWrite, NodeEvalsResponse, Kind.WRITE,
    needs=InCluster("node:write", of=Target("node", "node_id")), http="PUT /v1/node/{node_id}/evaluate")
NODE_PURGE = Operation(
    "Node.Deregister", NodeWrite, NodeEvalsResponse, Kind.WRITE,
    needs=InCluster("node:write", of=Target("node", "node_id")), http="PUT /v1/node/{node_id}/purge")
#: remove the files of all ended allocations from the node with this id.
NODE_GC = Operation(
    "Allocations.GarbageCollectAll", IdWrite, Empty, Kind.IDEMPOTENT, served_by="node",
    needs=InCluster("node:write", of=Target("node")), http="GET /v1/client/gc")
NODE_STATS = Operation(
    "ClientStats.Stats", IdQuery, HostStatsResponse, Kind.READ, served_by="node",
    needs=InCluster("node:read", of=Target("node")), http="GET /v1/client/stats")
NODE_REGISTER = Operation(
    "Node.Register", NodeRegisterRequest, NodeHeartbeatResponse, Kind.WRITE, needs=OwnNode("node.id"), http=None)
NODE_HEARTBEAT = Operation(
    "Node.UpdateStatus", NodeHeartbeatRequest, NodeHeartbeatResponse, Kind.WRITE, is_urgent=True,
    needs=OwnNode(), http=None)
NODE_HEARTBEATS = Operation(
    "Node.UpdateStatuses", HeartbeatBatchRequest, HeartbeatBatchResponse, Kind.IDEMPOTENT,
    needs=Servers(), http=None, served_by="agent", is_urgent=True)
NODES_LEFT = Operation(
    "Node.Left", NodesLeftRequest, Empty, Kind.IDEMPOTENT, needs=Servers(), http=None, served_by="agent")
NODE_ALLOCS = Operation(
    "Node.GetClientAllocs", NodeAllocsRequest, NodeAllocsResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_PUBLIC_ADDRESSES = Operation(
    "Node.PublicAddresses", PublicAddressesRequest, PublicAddressesResponse, Kind.LOCAL_READ,
    needs=OwnNode(), http=None)
NODE_FETCH = Operation(
    "Alloc.GetAllocs", FetchAllocsRequest, FetchAllocsResponse, Kind.LOCAL_READ, needs=OwnNode(), http=None)
NODE_UPDATE_ALLOC = Operation(
    "Node.UpdateAlloc", NodeUpdateAllocRequest, Empty, Kind.WRITE, needs=OwnNode(), http=None)
