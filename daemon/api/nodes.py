"""Messages about nodes, and messages that nodes send. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.api.base import Answer, Empty, EvalIdResponse, IdQuery, Query, Write
from daemon.api.devices import DeviceUsage
from daemon.api.operation import operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.node import DriverInfo, Node
from daemon.model.service import ServiceInstance
from daemon.model.volume import DynamicVolume
from daemon.model.write import WriteId


class NodeStub(Wire, frozen=True, kw_only=True):
    """A node in a list."""

    id: str
    name: str
    datacenter: str
    node_class: str
    node_pool: str
    address: str = ""
    version: str = ""
    drain: bool = False
    scheduling_eligibility: str = "eligible"
    #: why the node takes no new work although it is eligible.
    quarantine: str = ""
    status: str = ""
    status_description: str = ""
    drivers: dict[str, DriverInfo] = {}
    create_index: int = 0
    modify_index: int = 0


class NodeListResponse(Answer, frozen=True, kw_only=True):
    """Nodes, ordered by id."""

    nodes: tuple[NodeStub, ...] = ()


class NodeResponse(Answer, frozen=True, kw_only=True):
    """One node, its secret blanked, with the resources that its allocations use."""

    node: Node
    allocated_cpu: int = 0
    allocated_memory_mb: int = 0
    allocated_disk_mb: int = 0
    allocations: int = 0
    #: names of its dynamic host volumes.
    volumes: tuple[str, ...] = ()


class NodeEligibilityRequest(Write, frozen=True, kw_only=True):
    """Allow or forbid new work on a node."""

    node_id: str
    eligibility: str


class DrainSpec(Wire, frozen=True, kw_only=True):
    """The requested drain. `deadline_ns`: 0 means no deadline, a negative number means at once."""

    deadline_ns: int = 0
    ignore_system_jobs: bool = False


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


class HostStatsResponse(Answer, frozen=True, kw_only=True):
    """Current resource usage of the machine."""

    newer: ClassVar[dict[str, int]] = {"devices": 2}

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


class NodeRegisterRequest(Write, frozen=True, kw_only=True):
    """A node registers. The first secret that comes with a node id belongs to that node from then on."""

    node: Node


class NodeHeartbeatRequest(Write, frozen=True, kw_only=True):
    """A heartbeat. `status` is `ready` unless the node says otherwise."""

    node_id: str
    secret_id: str
    status: str = "ready"


class NodeHeartbeatResponse(Answer, frozen=True, kw_only=True):
    """When to send the next heartbeat, how often to report, and whether to register again because the server does not
    know the node."""

    heartbeat_ttl_ns: int = 3_000_000_000
    report_interval_ns: int = 200_000_000
    register_again: bool = False
    #: report the state of every allocation again: the servers had lost contact with the node.
    report_all: bool = False
    #: RPC addresses of the region's servers.
    servers: tuple[str, ...] = ()


class BeatsRequest(Wire, frozen=True, kw_only=True):
    """Heartbeats that a follower has received, as the nodes have sent them. `timeout_s`: the time for each."""

    beats: tuple[bytes, ...]
    timeout_s: float


class BeatResult(Wire, frozen=True, kw_only=True):
    """The answer to one heartbeat, or the error."""

    answer: bytes = b""
    failure: bytes = b""


class BeatsResponse(Wire, frozen=True, kw_only=True):
    """One result for each heartbeat, in their order."""

    results: tuple[BeatResult, ...] = ()


class Departure(Wire, frozen=True, kw_only=True):
    """The connection of a node has ended. `last`: its last sign of life over that connection."""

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


class NodeAllocsResponse(Answer, frozen=True, kw_only=True):
    """Allocation id -> alloc_modify_index. The servers have forgotten all other allocations that the node still has."""

    allocs: dict[str, int] = {}
    #: index of the log entry that this answer reflects.
    state_index: int = 0
    cluster_id: str = ""
    #: allocations that must not start yet: an allocation with the same name is still stopping on another node.
    held: tuple[str, ...] = ()
    #: all dynamic volumes of the node.
    volumes: tuple[DynamicVolume, ...] = ()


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

    newer: ClassVar[dict[str, int]] = {"services": 2}

    node_id: str
    secret_id: str
    updates: tuple[Allocation, ...]
    #: the node's clock at the moment of sending. 0: an older node, whose clock is taken to be right.
    sent_at_ns: int = 0
    #: allocation id -> all instances of its services, for those that have services.
    services: dict[str, tuple[ServiceInstance, ...]] = {}


NODE_LIST = operation("Node.List", Query, NodeListResponse)
NODE_GET = operation("Node.GetNode", IdQuery, NodeResponse, own_node=True)
NODE_ELIGIBILITY = operation("Node.UpdateEligibility", NodeEligibilityRequest, EvalIdResponse, write=True)
NODE_DRAIN = operation("Node.UpdateDrain", NodeDrainRequest, NodeDrainResponse, write=True, own_node=True)
NODE_STATS = operation("ClientStats.Stats", IdQuery, HostStatsResponse, target="node")
NODE_REGISTER = operation(
    "Node.Register",
    NodeRegisterRequest,
    NodeHeartbeatResponse,
    write=True,
    node_only=True,
)
NODE_HEARTBEAT = operation(
    "Node.UpdateStatus", NodeHeartbeatRequest, NodeHeartbeatResponse, write=True, node_only=True, urgent=True
)
NODE_BEATS = operation(
    "Node.UpdateStatuses", BeatsRequest, BeatsResponse, target="agent", server_only=True, urgent=True
)
NODES_LEFT = operation("Node.Left", NodesLeftRequest, Empty, target="agent", server_only=True)
NODE_ALLOCS = operation("Node.GetClientAllocs", NodeAllocsRequest, NodeAllocsResponse, node_only=True)
NODE_FETCH = operation("Alloc.GetAllocs", FetchAllocsRequest, FetchAllocsResponse, node_only=True)
NODE_UPDATE_ALLOC = operation("Node.UpdateAlloc", NodeUpdateAllocRequest, Empty, write=True, node_only=True)
