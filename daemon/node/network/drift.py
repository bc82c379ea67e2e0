"""Compares the network that should exist with the kernel's, and says what puts each difference right. Pure.

Theory: network managers, hardening scripts and people remove links, addresses, routes and sysctls. Only what is missing
counts, so whatever others have added stays. A difference that is still there after its repair, or is back at each
comparison, is a problem for the operator.

Not here: packet rules, which nft compares as a whole (networks.py).
Source: ip-link(8), ip-address(8), ip-route(8).
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_interface, ip_network
from typing import NamedTuple

from daemon.node.network.plan import (
    INSIDE,
    Bridge,
    Lease,
    add_address,
    addresses_of,
    bridge_addresses,
    default_routes,
    inherited_address,
    mac_of,
    plug,
)

IP_FORWARD, IPV6_FORWARDING = "net/ipv4/ip_forward", "net/ipv6/conf/all/forwarding"
#: a difference that is found so often in a row is not cured by its repair.
_RECURRENCES_MAX = 3


class Interface(NamedTuple):
    is_up: bool
    mac: str
    #: with the length of their prefixes.
    addresses: frozenset[str]


class Kernel(NamedTuple):
    """What one network namespace has."""

    interfaces: Mapping[str, Interface]
    #: (destination, interface).
    routes: frozenset[tuple[str, str]]


class Drift(NamedTuple):
    """One difference."""

    #: a clause, such as "the bridge encamp is down".
    what: str
    #: the allocation that it cuts off; "": all.
    alloc_id: str = ""
    #: the repair: lines for `ip -batch`, or a file below /proc/sys that must contain 1.
    commands: tuple[str, ...] = ()
    sysctl: str = ""
    #: the commands run in the allocation's namespace.
    is_inside: bool = False
    #: the repair is a new pair of interfaces.
    needs_new_link: bool = False


def wanted_sysctls(bridge: Bridge) -> list[str]:
    """The files below /proc/sys that must contain 1."""
    own = f"net/ipv4/conf/{bridge.name}"
    # route_localnet: the node reaches mapped ports at 127.0.0.1, too
    sysctls = [IP_FORWARD, f"{own}/forwarding", f"{own}/route_localnet"]
    return [*sysctls, IPV6_FORWARDING] if bridge.subnet_ipv6 else sysctls


def of_sysctls(switched_off: Collection[str]) -> Iterator[Drift]:
    for sysctl in switched_off:
        if sysctl == IP_FORWARD:
            yield Drift("IP forwarding (net.ipv4.ip_forward) is off", sysctl=sysctl)
        else:
            yield Drift(f"the sysctl {sysctl.replace('/', '.')} is off", sysctl=sysctl)


def of_bridge(bridge: Bridge, node: Kernel) -> Iterator[Drift]:
    return _of_interface(node, bridge.name, f"the bridge {bridge.name}", bridge_addresses(bridge))


def of_port(lease: Lease, node: Kernel, hairpins: Mapping[str, bool]) -> Iterator[Drift]:
    """`hairpins`: the interfaces in the bridge, and whether they have that mode."""
    port, bridge = lease.port, lease.bridge
    interface = node.interfaces.get(port)
    if interface is None and port not in hairpins:
        yield Drift(f"the interface {port} is missing", lease.alloc_id, needs_new_link=True)
        return
    if port not in hairpins:
        what = f"the interface {port} is not in the bridge {bridge.name}"
    elif interface is not None and not interface.is_up:
        what = f"the interface {port} is down"
    elif bridge.hairpin and not hairpins[port]:
        what = f"the interface {port} has no hairpin mode"
    else:
        return
    yield Drift(what, lease.alloc_id, tuple(plug(bridge, port)))


def of_inside(lease: Lease, inside: Kernel) -> Iterator[Drift]:
    """The differences in the allocation's own namespace."""
    for drift in _inside(lease, inside):
        yield drift._replace(alloc_id=lease.alloc_id, is_inside=True)


def _inside(lease: Lease, inside: Kernel) -> Iterator[Drift]:
    bridge, mac = lease.bridge, mac_of(lease.address)
    yield from _of_interface(inside, "lo", "the interface lo", ["127.0.0.1/8"])
    if INSIDE not in inside.interfaces:
        yield Drift(f"the interface {INSIDE} is missing", needs_new_link=True)
        return
    yield from _of_interface(inside, INSIDE, f"the interface {INSIDE}", addresses_of(bridge, lease.address))
    for address in lease.inherited:
        if f"{address}/32" not in inside.interfaces[INSIDE].addresses:
            command = inherited_address("replace", address)
            yield Drift(f"the interface {INSIDE} lacks the address {address}", commands=(command,))
    if inside.interfaces[INSIDE].mac != mac:
        command = f"link set dev {INSIDE} address {mac}"
        yield Drift(f"the interface {INSIDE} has another MAC address", commands=(command,))
    destinations = {destination for destination, _ in inside.routes}
    for destination, command in default_routes(bridge).items():
        if destination not in destinations:
            yield Drift(f"the default route {destination} is missing", commands=(command,))


def _of_interface(kernel: Kernel, name: str, title: str, addresses: Collection[str]) -> Iterator[Drift]:
    interface = kernel.interfaces.get(name)
    if interface is None:
        return  # it has vanished just now, which the next comparison finds
    if not interface.is_up:
        yield Drift(f"{title} is down", commands=(f"link set dev {name} up",))
    for address in addresses:
        subnet = ip_network(address, strict=False)
        if address not in interface.addresses:
            yield Drift(f"{title} lacks the address {address}", commands=(add_address(address, name),))
        # the kernel adds the route when the interface comes up, or gets the address
        elif interface.is_up and not subnet.is_loopback and (str(subnet), name) not in kernel.routes:
            command = f"route add {subnet} dev {name} proto kernel src {ip_interface(address).ip}"
            yield Drift(f"{title} lacks the route to {subnet}", commands=(command,))


class Recurrences:
    """Finds the differences that stay, or that another program brings back as fast as they are repaired."""

    def __init__(self) -> None:
        self._counts: Counter[Drift] = Counter()

    def is_new(self, drift: Drift) -> bool:
        """Whether the last comparison did not have it."""
        return drift not in self._counts

    def problems(self, errors: Mapping[Drift, str]) -> dict[str, str]:
        """Take the differences of one comparison, each with the error of its repair.

        Returns a clause for each allocation that has a lasting one; for all allocations, under "".
        """
        self._counts = Counter({drift: self._counts[drift] + 1 for drift in errors})
        problems: dict[str, str] = {}
        for drift, error in errors.items():
            if self._counts[drift] < _RECURRENCES_MAX:
                continue
            if error:
                problem = f"{drift.what}, and the repair fails: {error}"
            else:
                problem = f"{drift.what} again after each repair; stop the program that does this"
            problems.setdefault(drift.alloc_id, problem)
        return problems
