"""The interfaces, addresses and routes of a node in the private network, as lines for `ip -batch`. Pure.

Every line can be repeated, except those that make an interface.

Source: ip-address(8), ip-route(8), ip-rule(8).
"""

from collections.abc import Mapping
from typing import NamedTuple

from daemon.model.networking.private_network import NetworkSettings
from daemon.node.network.plan import PORT_PREFIX, PRIVATE_INSIDE, port_name

#: the router's end of its link to the node.
TO_NODE = "node"
#: what WireGuard leaves of an Ethernet packet.
MTU_MAX = 1420
#: the router forwards only packets with this mark, which its rules set.
MARK = 1
#: by priority. The first is for the router's own packets.
ROUTING_POLICY = {10: "iif lo lookup main", 20: f"fwmark {MARK} lookup main", 30: "blackhole"}
#: below /proc/sys/net/ipv4. A new namespace may inherit the node's; the packet rules check sources themselves.
ROUTER_SYSCTLS = {"conf/all/rp_filter": "0", "conf/default/rp_filter": "0", "ip_forward": "1"}


class Names(NamedTuple):
    """They follow the name of the bridge, which differs among the agents of one machine."""

    bridge: str

    @property
    def namespace(self) -> str:
        return f"{self.bridge}-private"

    @property
    def tunnel(self) -> str:
        return f"wg-{self.bridge}"

    @property
    def uplink(self) -> str:
        """The node's end of its link to the router."""
        return f"{PORT_PREFIX}-{self.bridge[:9]}"


class Place(NamedTuple):
    """A node's addresses."""

    settings: NetworkSettings
    slot: int

    @property
    def subnet(self) -> str:
        return str(self.settings.part(self.slot))

    @property
    def router(self) -> str:
        return self.settings.router_address(self.slot)

    @property
    def node(self) -> str:
        return self.settings.node_address(self.slot)


def link_name(alloc_id: str) -> str:
    """The router's end of its link to an allocation."""
    return port_name(alloc_id).replace(PORT_PREFIX, "alloc")


def is_alloc_link(name: str) -> bool:
    return name.startswith("alloc")


def router_basics(place: Place) -> list[str]:
    return [
        "link set dev lo up",
        f"address replace {place.router}/32 dev lo",
        # without the tunnel, packets for other nodes would take the default route
        f"route replace blackhole {place.settings.subnet}",
    ]


def new_link(alloc_id: str, namespace: str) -> str:
    """In the router."""
    peer = f"name {PRIVATE_INSIDE} mtu {MTU_MAX} netns {namespace}"
    return f"link add name {link_name(alloc_id)} mtu {MTU_MAX} type veth peer {peer}"


def router_end(place: Place, device: str, peer: str) -> list[str]:
    """The router's end of a link."""
    return [f"address replace {place.router} peer {peer}/32 dev {device}", f"link set dev {device} up"]


def alloc_end(place: Place, address: str) -> list[str]:
    """In the allocation. What comes from the address of a node comes through a mapped port, so it has no route here."""
    return [
        f"address replace {address} peer {place.router}/32 dev {PRIVATE_INSIDE}",
        f"link set dev {PRIVATE_INSIDE} up",
        # the kernel adds it only with a new address
        f"route replace {place.router}/32 dev {PRIVATE_INSIDE}",
        *(
            f"route replace {subnet} via {place.router} dev {PRIVATE_INSIDE}"
            for subnet in alloc_ranges(place)
        ),
    ]


def alloc_ranges(place: Place) -> list[str]:
    """What an allocation routes through its link to the router."""
    settings = place.settings
    return [str(subnet) for subnet in sorted(settings.range.address_exclude(settings.part(0)))]


def new_uplink(names: Names) -> str:
    """On the node."""
    peer = f"name {TO_NODE} mtu {MTU_MAX} netns {names.namespace}"
    return f"link add name {names.uplink} mtu {MTU_MAX} type veth peer {peer}"


def node_end(place: Place, names: Names) -> list[str]:
    """The route is for the whole range, so that no packet for it leaves the node in plain text."""
    return [
        f"address replace {place.node} peer {place.router}/32 dev {names.uplink}",
        f"link set dev {names.uplink} up",
        f"route replace {place.settings.subnet} via {place.router} dev {names.uplink}",
    ]


def router_to_node(place: Place) -> list[str]:
    """The default route leads to the addresses of mapped ports."""
    return [*router_end(place, TO_NODE, place.node), f"route replace default via {place.node} dev {TO_NODE}"]


def peer_ranges(place: Place) -> tuple[str, str]:
    """All that a peer in this place may send from."""
    return place.subnet, f"{place.node}/32"


def tunnel_routes(settings: NetworkSettings, names: Names, mtus: Mapping[int, int]) -> list[str]:
    """`mtus`: by the slot of each peer."""
    lines = [f"link set dev {names.tunnel} up"]
    for slot, mtu in mtus.items():
        destinations = peer_ranges(Place(settings, slot))
        lines += [f"route replace {destination} dev {names.tunnel} mtu {mtu}" for destination in destinations]
    return lines
