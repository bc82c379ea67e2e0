"""Node: the record of a machine. Pure."""

from daemon.model.base import Wire
from daemon.model.enums import Eligibility, NodeEventKind, NodeStatus
lazy from daemon.model.levels import ATTRIBUTE, OLDEST_LEVEL
lazy from daemon.model.older import texts as older_texts

#: attributes that begin so say what is wrong with a fingerprinter, a device plugin or a whole plugin. They are unique,
#: so that they do not put the node into a class of its own.
PLUGIN_PROBLEM = "unique.plugin.problem."
#: the attribute by which a node says that it cannot start new work for lack of disk space, and where.
DISK_PROBLEM = "unique.storage.problem"
#: the attribute that names a directory whose disk is nearly full. Such a node gets no task with a workspace.
DISK_LOW = "unique.storage.low"
#: the attributes by which it says that clients cannot reach some of its allocations.
LOST_ADDRESSES, MESH_PROBLEM = "unique.network.lost-addresses", "unique.mesh.problem"
#: a list of `LOST=NEW`, with commas.
MOVED_ADDRESSES = "unique.network.moved-addresses"
#: a list of `failing_upstream`, with commas.
MESH_FAILING = "unique.mesh.failing"
#: why other machines cannot reach the ports that are mapped to the bridge.
BRIDGE_BLOCKED = "unique.network.bridge-blocked"
#: why the containers in the default network of Docker or Podman cannot talk to other machines.
ENGINE_BLOCKED = "unique.network.engine-blocked"
#: the ids of the allocations whose networks the agent cannot repair, with commas; and a clause about the first.
CUT_OFF, CUT_OFF_CAUSE = "unique.network.cut-off", "unique.network.cut-off-cause"
#: why the node takes no part in the private network.
PRIVATE_NETWORK_PROBLEM = "unique.network.private.problem"
#: why its allocations or routes do not get through that network; and the ids of the nodes concerned, with commas.
PRIVATE_NETWORK_BLOCKED, UNREACHABLE_PEERS = (
    "unique.network.private.blocked",
    "unique.network.private.unreachable",
)
#: the ids of all running members that it does not reach, whether or not it needs them.
BROKEN_PEERS = "unique.network.private.broken"
#: the attribute of a member of that network that accepts no connections.
BEHIND_NAT = "network.private.behind-nat"
#: the attribute of a node that maps ports only at their own addresses.
PRIVATE_PORTS = "network.ports.private"
#: the node's public addresses, with commas. The servers add the one from which it has registered.
PUBLIC_ADDRESSES = "unique.network.public-addresses"
#: followed by the directory of a volume: why that cannot be written.
VOLUME_PROBLEM = "unique.storage.volume-problem."
#: in the meta of a drain before a shutdown. Its value says whether the node took new work before.
LEAVE_MARK = "leave"
#: beside it: the machine was not shutting down, so an operator has taken the node out of service.
BY_HAND_MARK = "by_hand"
#: like LEAVE_MARK, for the drain of `cluster patch`.
PATCH_MARK = "patch"
#: an attribute that changes with each boot of the machine.
BOOT_ID = "unique.kernel.boot-id"


def failing_upstream(alloc_id: str, local_port: int, *, has_instances: bool) -> str:
    """An upstream to which all connections fail. Its name is left out, because other teams may read the node."""
    return f"{alloc_id}:{local_port}:{'unreachable' if has_instances else 'empty'}"


class DriverInfo(Wire, frozen=True, kw_only=True):
    """State of a driver on a node."""

    detected: bool = False
    healthy: bool = False
    health_description: str = ""
    attributes: dict[str, str] = {}
    update_time_ns: int = 0


class HostVolume(Wire, frozen=True, kw_only=True):
    """A host directory that the operator offers to jobs."""

    name: str
    path: str
    read_only: bool = False


class CSIPluginInfo(Wire, frozen=True, kw_only=True):
    """One task of a node that runs a CSI plugin. The fields after `health_description` are the plugin's answers."""

    plugin_id: str
    #: node, controller or monolith.
    type: str
    alloc_id: str = ""
    healthy: bool = False
    health_description: str = ""
    provider: str = ""
    provider_version: str = ""
    requires_controller: bool = False
    #: of a controller: CREATE_DELETE_VOLUME, PUBLISH_UNPUBLISH_VOLUME and PUBLISH_READONLY.
    can_create: bool = False
    can_attach: bool = False
    can_attach_read_only: bool = False
    #: of a node plugin: STAGE_UNSTAGE_VOLUME, its id of the node, and its limit of volumes (0: none).
    can_stage: bool = False
    node_id: str = ""
    max_volumes: int = 0
    topology: dict[str, str] = {}

    @property
    def is_node(self) -> bool:
        """Whether it mounts volumes."""
        return self.type != "controller"

    @property
    def is_controller(self) -> bool:
        """Whether it serves controller calls. A monolith does only if it says so."""
        return self.type == "controller" or (self.type == "monolith" and self.requires_controller)


class NodeNetwork(Wire, frozen=True, kw_only=True):
    """One network interface usable by tasks."""

    device: str
    ip: str
    mode: str = "host"
    mbits: int = 1000


class DeviceInstance(Wire, frozen=True, kw_only=True):
    """One device."""

    id: str
    healthy: bool = True
    health_description: str = ""


class NodeDevice(Wire, frozen=True, kw_only=True):
    """A group of identical devices. The value of an attribute may have a unit: `16 GiB`, `1590 MHz`."""

    vendor: str
    type: str
    name: str
    attributes: dict[str, str] = {}
    instances: tuple[DeviceInstance, ...] = ()

    @property
    def key(self) -> str:
        """vendor/type/name."""
        return f"{self.vendor}/{self.type}/{self.name}"


class HostNetwork(Wire, frozen=True, kw_only=True):
    """A name by which jobs choose the address of a port. `addresses`: the best one first."""

    name: str
    addresses: tuple[str, ...] = ()
    reserved_ports: tuple[int, ...] = ()


class NodeResources(Wire, frozen=True, kw_only=True):
    """Total resources of a node, including the reserved part. MHz, MB."""

    cpu_shares: int = 0
    total_cores: int = 0
    #: numbers of the cores; empty: all from 0 to total_cores - 1.
    core_ids: tuple[int, ...] = ()
    memory_mb: int = 0
    disk_mb: int = 0
    networks: tuple[NodeNetwork, ...] = ()
    devices: tuple[NodeDevice, ...] = ()
    host_networks: dict[str, HostNetwork] = {}
    min_dynamic_port: int = 20000
    max_dynamic_port: int = 32000

    @property
    def core_mhz(self) -> int:
        return self.cpu_shares // self.total_cores if self.total_cores else 0


class NodeReserved(Wire, frozen=True, kw_only=True):
    """Resources that the operator reserves, so that jobs cannot use them."""

    cpu_shares: int = 0
    memory_mb: int = 0
    disk_mb: int = 0
    cores: tuple[int, ...] = ()
    ports: tuple[int, ...] = ()


class DrainStrategy(Wire, frozen=True, kw_only=True):
    """A drain in progress. `deadline_ns` is a duration: 0 means no deadline, a negative number means at once."""

    deadline_ns: int = 0
    ignore_system_jobs: bool = False
    #: not in Nomad.
    move_volumes: bool = False
    started_at_ns: int = 0
    #: time at which all remaining allocations are moved, regardless of `max_parallel`; 0: never.
    force_deadline_ns: int = 0

    def overdue(self, now_ns: int) -> bool:
        """True when the drain waits no longer and moves everything that is left."""
        return self.deadline_ns < 0 or 0 < self.force_deadline_ns <= now_ns


class DrainMetadata(Wire, frozen=True, kw_only=True):
    """The last drain of a node. `status`: draining, complete, or canceled."""

    started_at_ns: int
    updated_at_ns: int
    status: str
    meta: dict[str, str] = {}


class NodeQuarantine(Wire, frozen=True, kw_only=True):
    """A quarantine: the work of several jobs failed on the node. It has no effect while `held_back` has a reason."""

    reason: str
    since_ns: int = 0
    held_back: str = ""


class NodeEvent(Wire, frozen=True, kw_only=True):
    """An event that matters to operators. A node keeps its last 10 events."""

    message: str
    subsystem: str
    timestamp_ns: int
    details: dict[str, str] = {}
    kind: NodeEventKind | None = None

    def has_kind(self, kind: NodeEventKind) -> bool:
        return (self.kind or older_texts.node_event_kind(self.message)) is kind


class AgentRestart(Wire, frozen=True, kw_only=True):
    """The node's agent has stopped in an orderly way, or is starting. Its tasks continue, and it gets no new work."""

    since_ns: int
    #: until then, its silence does not mean that the node is down.
    due_ns: int = 0


class Node(Wire, frozen=True, kw_only=True):
    """A machine that runs tasks."""

    id: str
    secret_id: str = ""
    name: str = ""
    datacenter: str = "dc1"
    node_class: str = ""
    node_pool: str = "default"
    http_addr: str = ""
    attributes: dict[str, str] = {}
    meta: dict[str, str] = {}
    drivers: dict[str, DriverInfo] = {}
    host_volumes: dict[str, HostVolume] = {}
    csi_plugins: tuple[CSIPluginInfo, ...] = ()
    node_resources: NodeResources = NodeResources()
    reserved: NodeReserved = NodeReserved()
    node_max_allocs: int = 0
    drain_strategy: DrainStrategy | None = None
    last_drain: DrainMetadata | None = None
    scheduling_eligibility: Eligibility = Eligibility.ELIGIBLE
    status: NodeStatus = NodeStatus.INITIALIZING
    status_description: str = ""
    status_updated_at_ns: int = 0
    computed_class: str = ""
    quarantine: NodeQuarantine | None = None
    #: when an operator last ended a quarantine. Earlier failures do not count any more.
    pardoned_at_ns: int = 0
    events: tuple[NodeEvent, ...] = ()
    #: it vanished together with many others, and its work is not replaced yet.
    held: bool = False
    #: since when the work of a lost node is replaced; 0: the node is not lost, or held.
    released_at_ns: int = 0
    restart: AgentRestart | None = None
    #: since when its heartbeats are overdue, even if it is given time for a restart; 0: they are not.
    absent_since_ns: int = 0
    #: increases whenever the node's readiness or resources change. Plans carry it, and apply drops placements with an
    #: old epoch.
    epoch: int = 0
    create_index: int = 0
    modify_index: int = 0

    @property
    def offer(self) -> tuple[object, ...]:
        """The fields, besides its readiness, that decide what can be placed on the node."""
        drivers = {name: (info.detected, info.healthy) for name, info in self.drivers.items()}
        labels = self.datacenter, self.node_class, self.node_pool, self.attributes, self.meta
        capacity = self.node_resources, self.reserved, self.node_max_allocs
        return labels, capacity, drivers, self.host_volumes, self.csi_plugins

    @property
    def lost(self) -> bool:
        """True when the servers hear nothing of the node."""
        return self.status in (NodeStatus.DOWN, NodeStatus.DISCONNECTED)

    @property
    def is_absent(self) -> bool:
        """True when it is lost, or would be if its agent were not restarting."""
        return self.lost or self.absent_since_ns > 0

    @property
    def is_drained(self) -> bool:
        """True when a drain has emptied it, and it has taken no work since."""
        drain = self.last_drain
        if drain is None or drain.status != "complete" or self.scheduling_eligibility == Eligibility.ELIGIBLE:
            return False
        if self.lost and drain.started_at_ns < self.status_updated_at_ns <= drain.updated_at_ns:
            return False  # its loss has ended the drain
        return not self.was_eligibility_set_after(drain.updated_at_ns)

    def was_eligibility_set_after(self, time_ns: int) -> bool:
        later = (event for event in self.events if event.timestamp_ns > time_ns)
        return any(event.has_kind(NodeEventKind.ELIGIBILITY) for event in later)

    @property
    def is_retired(self) -> bool:
        """True when an operator has drained it, so that nobody expects it to return."""
        meta = self.last_drain.meta if self.last_drain is not None else {}
        return self.is_drained and (meta.get(LEAVE_MARK) != "true" or BY_HAND_MARK in meta)

    @property
    def quarantined(self) -> bool:
        """True when the node takes no new work because too much work failed there."""
        return self.quarantine is not None and not self.quarantine.held_back

    @property
    def feature_level(self) -> int:
        """The feature level of the node's agent. The first version reported none."""
        reported = self.attributes.get(ATTRIBUTE, "")
        return int(reported) if reported.isdecimal() and len(reported) < 10 else 1

    @property
    def version(self) -> str:
        """The version of the node's agent."""
        return self.attributes.get("nomad.version", "")

    @property
    def is_too_old(self) -> bool:
        """True when its agent is refused. A stored record says so until an upgraded agent has registered."""
        return self.feature_level < OLDEST_LEVEL

    @property
    def awaits_agent(self) -> bool:
        """True when its agent must register again before the node takes new work."""
        return self.restart is not None or self.is_too_old

    @property
    def disk_problem(self) -> str:
        """Why the node has no disk space for new work; "" if it has. Its allocations stay."""
        return self.attributes.get(DISK_PROBLEM, "")

    @property
    def network_problem(self) -> str:
        """What keeps packets from its tasks, and the agent cannot repair; "" if nothing."""
        causes = map(
            self.attributes.get, (BRIDGE_BLOCKED, CUT_OFF_CAUSE, ENGINE_BLOCKED, PRIVATE_NETWORK_BLOCKED)
        )
        return next(filter(None, causes), "")

    @property
    def is_network_problem_private(self) -> bool:
        """Whether the private network is all that does not work."""
        others = BRIDGE_BLOCKED, CUT_OFF_CAUSE, ENGINE_BLOCKED
        return PRIVATE_NETWORK_BLOCKED in self.attributes and not any(map(self.attributes.get, others))

    @property
    def unreachable_peers(self) -> list[str]:
        """The ids of the nodes with which it has a broken pair that carries work."""
        listed = self.attributes.get(UNREACHABLE_PEERS)
        return listed.split(",") if listed else []

    @property
    def ready(self) -> bool:
        """True when new work may be placed on the node."""
        return self.serving and not self.quarantined and not self.disk_problem

    @property
    def serving(self) -> bool:
        """Like `ready`, but ignores a quarantine and a full disk."""
        return (
            self.status == NodeStatus.READY
            and not self.awaits_agent
            and self.drain_strategy is None
            and self.scheduling_eligibility == Eligibility.ELIGIBLE
        )

    @property
    def is_leaving(self) -> bool:
        """True when its last drain is that of a shutdown."""
        return self.last_drain is not None and LEAVE_MARK in self.last_drain.meta

    def takes_only_successors(self, now_ns: int) -> bool:
        """True when an operator has closed it for new work, but what cannot leave it is to go on."""
        if self.scheduling_eligibility == Eligibility.ELIGIBLE or self.status != NodeStatus.READY:
            return False
        if self.awaits_agent or self.quarantined or self.disk_problem:
            return False
        if self.drain_strategy is None:
            return not self.is_drained
        return not (self.is_leaving or self.drain_strategy.overdue(now_ns))


class RemovedNode(Wire, frozen=True, kw_only=True):
    """A node that an operator has removed for good. `server_id`: of the server in the same agent."""

    id: str
    name: str
    server_id: str = ""
    time_ns: int = 0
    #: of the node's secret; empty if its record had been garbage collected.
    secret_hash: bytes = b""


def removal_message(node_id: str) -> str:
    return (
        f"node {node_id} was removed from the cluster; to use its machine again, run "
        "`encamp uninstall -purge -keep-program` there, and then `encamp cluster join`"
    )
