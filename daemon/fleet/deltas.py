"""Numbered deltas, with which one fleet follows another: facts about nodes, and absolute usage. Pure.

Theory: a delta carries absolute values for each row. Therefore deltas can be merged, and a repeated delta does no harm.
`since` is the sequence number that the delta builds on. An older fleet refuses the delta, because it would miss
changes. After such a gap, or with a new `epoch` (new tracker, snapshot installed), the receiver asks for a full delta.
"""

from daemon.model.base import Wire
from daemon.model.enums import Eligibility, NodeStatus
from daemon.model.errors import Conflict
from daemon.model.node import Node, NodeDevice, NodeResources
from daemon.model.resources import Usage

#: values of `NodeFacts.state`: 0 means that the node takes new work; the others say why it does not.
READY = 0
STATE_WORDS = (
    "ready",
    "initializing",
    "down",
    "disconnected",
    "ineligible",
    "draining",
    "quarantined",
    "restarting",
    "out of disk space",
)
DISK_FULL = STATE_WORDS.index("out of disk space")
UNLIMITED = 2**62

DRIVER_ABSENT = 0
DRIVER_DETECTED = 1
DRIVER_HEALTHY = 2
VOLUME_WRITABLE = 1
VOLUME_READ_ONLY = 2


class GapError(Conflict):
    """The delta does not follow the state of this fleet: ask for a full delta."""


class NodeFacts(Wire, frozen=True, kw_only=True):
    """The values of a node that the columns need."""

    row: int
    id: str
    name: str
    datacenter: str
    node_class: str
    pool: str
    computed_class: str
    epoch: int
    state: int
    #: cpu MHz, memory MB, disk MB, allocations: the totals minus what is reserved.
    capacity: tuple[int, int, int, int]
    port_min: int
    port_max: int
    host_ip: str
    attributes: dict[str, str]
    meta: dict[str, str]
    drivers: dict[str, int]
    volumes: dict[str, int]
    modes: tuple[str, ...]
    #: host network -> address for its ports.
    networks: dict[str, str] = {}
    reserved_ports: tuple[int, ...]
    #: numbers of the cores that jobs may reserve.
    cores: tuple[int, ...] = ()
    core_mhz: int = 0
    devices: tuple[NodeDevice, ...] = ()


class FleetDelta(Wire, frozen=True, kw_only=True):
    """Rows that changed between `since` and `sequence`, or all rows (`full`)."""

    epoch: int
    since: int
    sequence: int
    full: bool = False
    #: index of the replicated log at which the values were read.
    index: int = 0
    #: rows in use, with or without a node.
    rows: int = 0
    nodes: tuple[NodeFacts, ...] = ()
    #: rows whose node was removed from the state.
    gone: tuple[int, ...] = ()
    #: uint32 row numbers, then one int64 column per resource (4 wanted, 4 still stopping).
    usage_rows: bytes = b""
    usage: bytes = b""
    #: row -> uint16 ports that allocations use; a port with several holders is repeated.
    ports: dict[int, bytes] = {}
    #: row -> cores and device instances that allocations use.
    units: dict[int, tuple[str, ...]] = {}
    #: evaluations for which the receiver had reserved room; these values already include their plans.
    settled: tuple[str, ...] = ()


def state_of(node: Node) -> int:
    """The node's position in STATE_WORDS."""
    if node.status != NodeStatus.READY:
        return STATE_WORDS.index(node.status.value)
    if node.drain_strategy is not None:
        return STATE_WORDS.index("draining")
    if node.scheduling_eligibility != Eligibility.ELIGIBLE:
        return STATE_WORDS.index("ineligible")
    if node.awaits_agent:
        return STATE_WORDS.index("restarting")
    if node.disk_problem:
        return DISK_FULL
    return STATE_WORDS.index("quarantined") if node.quarantined else READY


def facts_of(node: Node, row: int) -> NodeFacts:
    """Convert a node record to the values for the columns."""
    total, kept = node.node_resources, node.reserved
    return NodeFacts(
        row=row,
        id=node.id,
        name=node.name,
        datacenter=node.datacenter,
        node_class=node.node_class,
        pool=node.node_pool,
        computed_class=node.computed_class,
        epoch=node.epoch,
        state=state_of(node),
        capacity=(
            max(0, total.cpu_shares - kept.cpu_shares),
            max(0, total.memory_mb - kept.memory_mb),
            max(0, total.disk_mb - kept.disk_mb),
            node.node_max_allocs or UNLIMITED,
        ),
        port_min=total.min_dynamic_port,
        port_max=total.max_dynamic_port,
        host_ip=next((network.ip for network in total.networks if network.mode == "host"), ""),
        attributes=node.attributes,
        meta=node.meta,
        drivers={
            name: (DRIVER_HEALTHY if info.healthy else DRIVER_DETECTED) if info.detected else DRIVER_ABSENT
            for name, info in node.drivers.items()
        },
        volumes={
            name: VOLUME_READ_ONLY if volume.read_only else VOLUME_WRITABLE
            for name, volume in node.host_volumes.items()
        },
        modes=tuple(sorted({network.mode for network in total.networks})),
        networks={
            name: network.addresses[0] for name, network in total.host_networks.items() if network.addresses
        },
        reserved_ports=tuple(sorted({*kept.ports, *_kept_on_networks(total)})),
        cores=tuple(core for core in total.core_ids or range(total.total_cores) if core not in kept.cores),
        core_mhz=total.core_mhz,
        devices=total.devices,
    )


def _kept_on_networks(total: NodeResources) -> set[int]:
    """Ports that any host network reserves. Ports are counted per node, so such a port is reserved on all networks."""
    return {port for network in total.host_networks.values() for port in network.reserved_ports}


def amounts(usage: Usage) -> tuple[int, int, int, int]:
    """The usage of one allocation, in the order of the columns."""
    return (usage.cpu, usage.memory_mb, usage.disk_mb, 1)
