"""Networks of allocations: which address each one gets, and which links connect it. Pure.

Theory: each allocation has a network namespace. A pair of virtual interfaces connects it with a bridge of the node, as
a cable connects a machine with a switch. With a range of IPv6, an allocation has the same number in both ranges.

Not here: how packets get in and out (rules.py).
Source: ip-link(8).
"""

import base64
import hashlib
import ipaddress
import zlib
from collections.abc import Collection, Iterable, Iterator

import msgspec

from daemon.config.settings import ClientSettings
from daemon.model.alloc import Allocation
from daemon.model.job import TaskGroup
from daemon.model.networking.mapped_ports import published_labels
from daemon.model.resources import AllocatedPort
from plugins.fingerprint.network import OWN_LINK_PREFIX
from plugins.older_agents import legacy_port_name

#: the interface of an allocation inside its own network.
INSIDE = "eth0"
#: its second one, if it is in the private network.
PRIVATE_INSIDE = "eth1"
#: begins the name of its interface on the node. Network managers claim `e*`, and leave `veth*` alone.
PORT_PREFIX = OWN_LINK_PREFIX
#: most characters of a bridge's mark; the kernel keeps 255 bytes.
MARK_MAX = 250
#: routes with a shorter prefix are default routes: a VPN splits 0.0.0.0/0 into 0.0.0.0/1 and 128.0.0.0/1.
_SPECIFIC = 8
PROTOCOLS = ("tcp", "udp")
#: `localhost`, and the machine's own name on Debian. Other loopback addresses belong to local services, such as the
#: resolver at 127.0.0.53, so ports that are mapped at all addresses leave them alone.
LOCALHOST = ("127.0.0.1", "127.0.1.1")
_DEFAULT = ClientSettings()


class Bridge(msgspec.Struct, frozen=True, kw_only=True):
    """The node's bridge for all its allocations."""

    name: str = _DEFAULT.bridge_network_name
    #: the range of the allocations' addresses; the first one is the bridge's own.
    subnet: str = _DEFAULT.bridge_network_subnet
    #: an allocation reaches its own mapped ports at the node's address.
    hairpin: bool = _DEFAULT.bridge_network_hairpin_mode
    #: "": allocations have IPv4 addresses only.
    subnet_ipv6: str = ""

    @classmethod
    def of(cls, client: ClientSettings) -> Bridge:
        """The bridge that a node's settings describe."""
        return cls(
            name=client.bridge_network_name,
            subnet=client.bridge_network_subnet,
            subnet_ipv6=client.bridge_network_subnet_ipv6,
            hairpin=client.bridge_network_hairpin_mode,
        )

    @property
    def families(self) -> tuple[str, ...]:
        """The versions of IP that it carries, as nftables names them."""
        return ("ip", "ip6") if self.subnet_ipv6 else ("ip",)

    def ipv6_of(self, address: str) -> str:
        """The IPv6 address that goes with one of its IPv4 addresses; "" without IPv6."""
        if not self.subnet_ipv6:
            return ""
        number = int(ipaddress.IPv4Address(address)) - int(self.network[0])
        return str(ipaddress.IPv6Network(self.subnet_ipv6)[number])

    @property
    def network(self) -> ipaddress.IPv4Network:
        """The range."""
        return ipaddress.IPv4Network(self.subnet)

    @property
    def gateway(self) -> str:
        """The bridge's own address."""
        return str(self.network[1])

    @property
    def table(self) -> str:
        """The name of its table of rules."""
        return f"{self.name}-nat"


class Mapping(msgspec.Struct, frozen=True):
    """A port of the node that leads into an allocation. `host_ip`: at this address only; "": at all of the node."""

    host_ip: str
    port: int
    to: int
    protocols: tuple[str, ...] = PROTOCOLS


class Membership(msgspec.Struct, frozen=True, kw_only=True):
    """How other allocations know one. All names begin with its namespace."""

    #: it gets the address of the last allocation with this name; "": a new one.
    name: str = ""
    segments: tuple[str, ...] = ()
    #: those of them that it declares as internal.
    internal: tuple[str, ...] = ()
    #: it reaches only the allocations with the same seal; see seals.py. "": it has none.
    seal: str = ""


class TaskSettings(msgspec.Struct, frozen=True, kw_only=True):
    """What the tasks of an allocation do with its network themselves."""

    #: one may change its interfaces and routes.
    has_net_admin: bool = False
    #: the names of those that they set.
    sysctls: frozenset[str] = frozenset()

    @classmethod
    def of(cls, group: TaskGroup) -> TaskSettings:
        configs = [task.config for task in group.tasks]
        added = {name for config in configs for name in _names(config.get("cap_add"))}
        capabilities = {name.lower().removeprefix("cap_") for name in added}
        is_privileged = any(config.get("privileged") in (True, "true") for config in configs)
        return cls(
            has_net_admin=is_privileged or not capabilities.isdisjoint(("net_admin", "all")),
            sysctls=frozenset(name for config in configs for name in _names(config.get("sysctl"))),
        )


def _names(value: object) -> Iterator[str]:
    """The items of a list or the keys of a map in a task's `config`, where a block is a list of maps."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list | tuple):
        for item in value:
            yield from _names(item)


class Lease(msgspec.Struct, frozen=True, kw_only=True):
    """What one allocation was given."""

    alloc_id: str
    address: str
    mappings: tuple[Mapping, ...] = ()
    #: the bridge that it is connected with, whatever the agent's configuration says now.
    bridge: Bridge = Bridge()
    #: the network was complete once. Before that, no task has used it.
    is_complete: bool = False
    membership: Membership = Membership()
    #: identifies its namespace if another program deletes that one's name; 0: not known.
    namespace_inode: int = 0
    has_legacy_port: bool = False
    #: the IPv4 addresses of its predecessors, at which it responds too.
    inherited: tuple[str, ...] = ()
    #: higher than that of the others which had its name when it came.
    generation: int = 0

    @property
    def port(self) -> str:
        """The name of its interface on the node."""
        return legacy_port_name(self.alloc_id) if self.has_legacy_port else port_name(self.alloc_id)


def mappings(ports: Iterable[AllocatedPort], *, everywhere: bool) -> tuple[Mapping, ...]:
    """How the ports of an allocation are mapped. `everywhere`: at all addresses of the node."""
    return tuple(
        Mapping(
            _address_of(port, everywhere=everywhere),
            port.value,
            port.to if port.to > 0 else port.value,
            (port.protocol,) if port.protocol else PROTOCOLS,
        )
        for port in ports
    )


def _address_of(port: AllocatedPort, *, everywhere: bool) -> str:
    if port.loopback:
        return LOCALHOST[0]
    is_wildcard = (everywhere and not port.address) or port.all_addresses or port.host_ip in ("0.0.0.0", "::")
    return "" if is_wildcard else port.host_ip


def published(alloc: Allocation, group: TaskGroup) -> tuple[Mapping, ...]:
    """The ports that container engines map for an allocation without a network of its own."""
    if group.has_own_network:
        return ()
    labels = published_labels(group)
    ports = alloc.allocated_resources.shared.ports
    return mappings((port for port in ports if port.label in labels), everywhere=False)


def free_address(bridge: Bridge, taken: Collection[str], last: str) -> str:
    """The next free address after the last one that was given out; "" when there is none.

    An address rests as long as possible after its use, because other machines may still send packets to it.
    """
    network = bridge.network
    first, count = int(network[2]), network.num_addresses - 3
    start = int(ipaddress.IPv4Address(last)) + 1 - first if last else 0
    for step in range(count):
        address = str(ipaddress.IPv4Address(first + (start + step) % count))
        if address not in taken:
            return address
    return ""


def conflict(bridge: Bridge, routes: str) -> str:
    """Who uses addresses of the bridge's range already: `10.0.0.0/8 of eth1`; "": nobody.

    `routes`: the text of /proc/net/route.
    """
    return _overlap(bridge, bridge.network, routes_ipv4(routes))


def conflict_ipv6(bridge: Bridge, routes: str) -> str:
    """Like `conflict`, for its range of IPv6. `routes`: the text of /proc/net/ipv6_route."""
    return _overlap(bridge, ipaddress.IPv6Network(bridge.subnet_ipv6), routes_ipv6(routes))


def _overlap[Subnet: (ipaddress.IPv4Network, ipaddress.IPv6Network)](
    bridge: Bridge, subnet: Subnet, routes: Iterable[tuple[str, Subnet]]
) -> str:
    for device, route in routes:
        if device != bridge.name and route.prefixlen >= _SPECIFIC and route.overlaps(subnet):
            return f"{route} of {device}"
    return ""


def uplinks(routes: str) -> set[str]:
    """The interfaces of the default routes. `routes`: the text of /proc/net/route."""
    return {device for device, route in routes_ipv4(routes) if route.prefixlen < _SPECIFIC}


def routes_ipv4(routes: str) -> Iterator[tuple[str, ipaddress.IPv4Network]]:
    """The interface and the destination of each route in the text of /proc/net/route."""
    for line in routes.splitlines()[1:]:
        device, target, _, _, _, _, _, mask, *_ = line.split()
        yield device, ipaddress.IPv4Network((_address(target), str(_address(mask))))


def routes_ipv6(routes: str) -> Iterator[tuple[str, ipaddress.IPv6Network]]:
    """The interface and the destination of each route in the text of /proc/net/ipv6_route."""
    for target, length, *_, device in map(str.split, routes.splitlines()):
        destination = ipaddress.IPv6Network((int(target, 16), int(length, 16)))
        # the kernel lists its refusal of all other packets as a default route
        if destination.prefixlen or device != "lo":
            yield device, destination


def _address(word: str) -> ipaddress.IPv4Address:
    return ipaddress.IPv4Address(int.from_bytes(bytes.fromhex(word), "little"))


def port_name(alloc_id: str) -> str:
    """The name of the allocation's interface on the node; the kernel allows 15 characters."""
    digest = hashlib.sha256(alloc_id.encode()).digest()
    return PORT_PREFIX + base64.b32encode(digest).decode().lower()[:10]


def port_names(alloc_id: str) -> tuple[str, str]:
    """The names that the allocation's interface may have."""
    return port_name(alloc_id), legacy_port_name(alloc_id)


def mac_of(address: str) -> str:
    """The MAC address for an IPv4 address. Neighbours cache it, so a replacement must have the same."""
    return f"02:65:{ipaddress.IPv4Address(address).packed.hex(':')}"


def namespace_name(bridge: Bridge, alloc_id: str) -> str:
    """The name of the allocation's namespace, for `ip netns`."""
    return f"{bridge.name}-{alloc_id}"


def mark_of(owner: str) -> str:
    """How a bridge says whose it is."""
    return owner.replace('"', "_")[:MARK_MAX]


def bridge_links(bridge: Bridge, owner: str) -> list[str]:
    """Lines for `ip -batch` that make the bridge. `owner`: the directory of the node's state."""
    digest = hashlib.sha256(owner.encode()).hexdigest()
    # without an address of its own, it would change its address with every interface that is added
    mac = ":".join(("02", *(digest[at : at + 2] for at in range(0, 10, 2))))
    return [
        f"link add name {bridge.name} address {mac} type bridge",
        f'link set dev {bridge.name} alias "{mark_of(owner)}"',
    ]


def bridge_settings(bridge: Bridge) -> list[str]:
    """Lines for `ip -batch` that configure a new bridge."""
    addresses = [add_address(address, bridge.name) for address in bridge_addresses(bridge)]
    return [*addresses, f"link set dev {bridge.name} up"]


def bridge_addresses(bridge: Bridge) -> list[str]:
    addresses = addresses_of(bridge, bridge.gateway)
    # the node asks for its neighbours from a link-local address, and its automatic one needs seconds
    return [*addresses, "fe80::1/64"] if bridge.subnet_ipv6 else addresses


def cable(lease: Lease, mtu: int) -> str:
    """The line for `ip -batch` that makes a pair of interfaces, with one end in the allocation's namespace."""
    peer = f"name {INSIDE} mtu {mtu} netns {namespace_name(lease.bridge, lease.alloc_id)}"
    return f"link add name {lease.port} mtu {mtu} type veth peer {peer}"


def quiet(device: str) -> str:
    """The line that keeps an interface from making up an IPv6 address, and from announcing it to all allocations."""
    return f"link set dev {device} addrgenmode none"


def plug(bridge: Bridge, port: str) -> list[str]:
    """Lines for `ip -batch` that put the allocation's interface into the bridge."""
    hairpin = "on" if bridge.hairpin else "off"
    return [
        f"link set dev {port} master {bridge.name} up",
        f"link set dev {port} type bridge_slave hairpin {hairpin}",
    ]


def unplug(bridge: Bridge, ports: Collection[str]) -> list[str]:
    """Lines for `ip -batch` that remove these interfaces.

    The kernel pauses for some 40 ms after each removal, and only once for a whole group of interfaces.
    """
    if not ports:
        return []
    # far above the numbers that people give to groups of their own
    group = 1 << 30 | zlib.crc32(bridge.name.encode()) >> 2
    return [*(f"link set dev {port} group {group}" for port in ports), f"link delete group {group}"]


def inside_links(bridge: Bridge, address: str) -> list[str]:
    """Lines for `ip -batch` inside the allocation's namespace."""
    return [
        "link set dev lo up",
        *(add_address(own, INSIDE) for own in addresses_of(bridge, address)),
        f"link set dev {INSIDE} address {mac_of(address)} up",
        *default_routes(bridge).values(),
    ]


def inherited_address(verb: str, address: str) -> str:
    """The line for `ip -batch` inside a namespace. Without a prefix, it is the source of no new connection."""
    return f"address {verb} {address}/32 dev {INSIDE}"


def announcement(lease: Lease, address: str) -> bytes:
    """The ARP frame that tells the neighbours where one of its addresses is now. Source: RFC 5227."""
    mac = bytes.fromhex(mac_of(lease.address).replace(":", ""))
    packed = ipaddress.IPv4Address(address).packed
    request = bytes.fromhex("0806 0001 0800 06 04 0001")
    return b"\xff" * 6 + mac + request + mac + packed + bytes(6) + packed


def default_routes(bridge: Bridge) -> dict[str, str]:
    """The destinations, each with the line for `ip -batch` that adds its route inside a namespace."""
    gateways = {"0.0.0.0/0": bridge.gateway, "::/0": bridge.ipv6_of(bridge.gateway)}
    return {to: f"route add {to} via {gateway}" for to, gateway in gateways.items() if gateway}


def addresses_of(bridge: Bridge, address: str) -> list[str]:
    """One of its IPv4 addresses and the IPv6 address that goes with it, with the lengths of their prefixes."""
    addresses = [f"{address}/{bridge.network.prefixlen}"]
    if bridge.subnet_ipv6:
        addresses.append(f"{bridge.ipv6_of(address)}/{ipaddress.IPv6Network(bridge.subnet_ipv6).prefixlen}")
    return addresses


def add_address(address: str, device: str) -> str:
    """The line for `ip -batch`. It can be repeated."""
    # nodad: nobody else has this address, and the kernel would look for a second before it uses it
    options = " nodad" if ":" in address else ""
    return f"address replace {address} dev {device}{options}"
