"""The resources that tasks request and that allocations get. Integers: MHz, MB, ports. Pure."""

from typing import ClassVar

from daemon.model.base import Wire
from daemon.model.policies import Affinity, Constraint

#: the network mode of the groups that are in the private network.
PRIVATE_MODE = "private"


class Port(Wire, frozen=True, kw_only=True):
    """A port. `value`: the static port (0: dynamic). `to`: the port inside (0: the same number, -1: the host's
    number)."""

    label: str
    value: int = 0
    to: int = 0
    host_network: str = "default"
    ignore_collision: bool = False
    #: not in Nomad: it answers only at 127.0.0.1.
    loopback: bool = False
    #: not in Nomad: `tcp` or `udp`; "": it is mapped for both.
    protocol: str = ""
    #: not in Nomad: it is mapped at all addresses, whatever the node's default is.
    all_addresses: bool = False
    #: not in Nomad: it is only at this address, which its node must have.
    address: str = ""
    #: not in Nomad: whether it responds to strangers (networking/mapped_ports.py). With neither, it does.
    public: bool = False
    private: bool = False

    newer: ClassVar[dict[str, int]] = {"public": 7, "private": 7}


class Segment(Wire, frozen=True, kw_only=True):
    """A part of a bridge or of the private network that only its members reach. Its name belongs to the namespace."""

    name: str
    aliases: tuple[str, ...] = ()
    #: it does not lead out of the node.
    internal: bool = False


class DNSConfig(Wire, frozen=True, kw_only=True):
    """Resolver settings of an allocation's network."""

    servers: tuple[str, ...] = ()
    searches: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


class CNIConfig(Wire, frozen=True, kw_only=True):
    """What the plugins of an allocation's network get in CNI_ARGS."""

    args: dict[str, str] = {}

    def __hash__(self) -> int:
        """The scheduler keeps its results by a group's network."""
        return hash(frozenset(self.args.items()))


class Network(Wire, frozen=True, kw_only=True):
    """The network that a group requests. Static ports are reserved, the others are dynamic."""

    mode: str = "host"
    hostname: str = ""
    dns: DNSConfig | None = None
    reserved_ports: tuple[Port, ...] = ()
    dynamic_ports: tuple[Port, ...] = ()
    mbits: int = 0
    cni: CNIConfig | None = None
    #: not in Nomad: names of the group that only its own job resolves, in lower case.
    aliases: tuple[str, ...] = ()
    #: not in Nomad.
    segments: tuple[Segment, ...] = ()

    @property
    def is_own(self) -> bool:
        """True when each allocation has a network for itself, which its tasks share."""
        return self.is_bridged or self.mode.startswith("cni/")

    @property
    def is_internal(self) -> bool:
        """True when it declares all its segments as internal."""
        return bool(self.segments) and all(segment.internal for segment in self.segments)

    @property
    def is_bridged(self) -> bool:
        """True when its allocations are on the node's bridge. Those of the private network are, too."""
        return self.mode in ("bridge", PRIVATE_MODE)


class DeviceRequest(Wire, frozen=True, kw_only=True):
    """A request for devices: `type`, `vendor/type` or `vendor/type/name`."""

    name: str
    count: int = 1
    constraints: tuple[Constraint, ...] = ()
    affinities: tuple[Affinity, ...] = ()


class Resources(Wire, frozen=True, kw_only=True):
    """The resources that a task requests."""

    cpu: int = 100
    cores: int = 0
    memory_mb: int = 300
    memory_max_mb: int = 0
    secrets_mb: int = 0
    devices: tuple[DeviceRequest, ...] = ()


class AllocatedPort(Wire, frozen=True, kw_only=True):
    """A port of an allocation. Only a port that is not `static` may get another number."""

    label: str
    value: int
    to: int = 0
    host_ip: str = ""
    static: bool = False
    ignore_collision: bool = False
    #: as in `Port`. Only the node sets these, when it maps the port.
    loopback: bool = False
    protocol: str = ""
    all_addresses: bool = False
    address: str = ""


class AllocatedDevice(Wire, frozen=True, kw_only=True):
    """Device instances of one group that a task got."""

    vendor: str
    type: str
    name: str
    device_ids: tuple[str, ...] = ()


class AllocatedTask(Wire, frozen=True, kw_only=True):
    """The resources that one task of an allocation got."""

    cpu_shares: int = 0
    reserved_cores: tuple[int, ...] = ()
    memory_mb: int = 0
    memory_max_mb: int = 0
    devices: tuple[AllocatedDevice, ...] = ()


class AllocatedShared(Wire, frozen=True, kw_only=True):
    """The resources that the tasks of an allocation share."""

    disk_mb: int = 0
    ports: tuple[AllocatedPort, ...] = ()
    #: the CSI volumes that it has claimed. Its other volumes of the type `csi` are host volumes.
    csi_volumes: tuple[str, ...] = ()


class Usage(Wire, frozen=True, kw_only=True):
    """Resources as the fit check counts them."""

    cpu: int = 0
    memory_mb: int = 0
    disk_mb: int = 0
    cores: int = 0


class AllocatedResources(Wire, frozen=True, kw_only=True):
    """All resources of an allocation. `usage` is what the fit check counts for it; it takes lifecycle hooks into
    account."""

    tasks: dict[str, AllocatedTask] = {}
    shared: AllocatedShared = AllocatedShared()
    usage: Usage = Usage()


_NOTHING = Usage()


def usage_of(resources: AllocatedResources) -> Usage:
    """The usage that the scheduler has computed; without it, the sum of the tasks (never less than the real usage)."""
    if resources.usage != _NOTHING:
        return resources.usage
    tasks = resources.tasks.values()
    return Usage(
        cpu=sum(task.cpu_shares for task in tasks),
        memory_mb=sum(task.memory_mb for task in tasks),
        disk_mb=resources.shared.disk_mb,
        cores=sum(len(task.reserved_cores) for task in tasks),
    )
