"""What a member tells others: its part of the node's record, the status of its pairs, and the detours. Pure."""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.networking.private_network import PairState, PairStatus, host_of
from daemon.model.node import (
    BEHIND_NAT,
    BROKEN_PEERS,
    PRIVATE_NETWORK_BLOCKED,
    PRIVATE_NETWORK_PROBLEM,
    UNREACHABLE_PEERS,
    Node,
    NodeNetwork,
)
from daemon.model.resources import PRIVATE_MODE
from daemon.model.wording import some_names
from daemon.node.network.detours import Detour
from daemon.node.network.private.core import MemberCore
from daemon.node.network.private.layout import Names
from daemon.node.network.private.pairs import remedy


class Advertisement(NamedTuple):
    attributes: dict[str, str]
    #: with one, the node gets groups of the mode `private`.
    networks: tuple[NodeNetwork, ...] = ()
    reserved_ports: tuple[int, ...] = ()

    def added_to(self, node: Node) -> Node:
        resources = node.node_resources
        return replace(
            node,
            attributes=node.attributes | self.attributes,
            node_resources=replace(resources, networks=(*resources.networks, *self.networks)),
            reserved=replace(
                node.reserved, ports=tuple(sorted({*node.reserved.ports, *self.reserved_ports}))
            ),
        )


def advertisement(
    core: MemberCore,
    names: Names,
    problem: str,
    cut_off: Mapping[str, str],
    of_routes: Collection[str],
    now_s: float,
) -> Advertisement:
    """`problem`: of the node's own part. `cut_off`: why some allocations lack their links."""
    own, place = core.own, core.place
    attributes = {PRIVATE_NETWORK_PROBLEM: problem} if problem else {}
    if own is None or place is None:
        return Advertisement(attributes)
    if own.is_behind_nat:
        attributes[BEHIND_NAT] = "true"
    all_broken = core.broken_peers(now_s)
    if all_broken:
        attributes[BROKEN_PEERS] = ",".join(sorted(peer.node_id for peer in all_broken))
    needed = core.peers_with_work(of_routes, now_s)
    broken = [peer for peer in all_broken if peer.node_id in needed]
    if broken:
        attributes[UNREACHABLE_PEERS] = ",".join(sorted(peer.node_id for peer in broken))
    if problem and (broken or core.has_allocs):
        attributes[PRIVATE_NETWORK_BLOCKED] = f"its part of the private network is broken: {problem}"
    elif broken:
        peers = some_names([peer.name for peer in broken])
        advice = remedy(own, broken[0], place.settings.port)
        attributes[PRIVATE_NETWORK_BLOCKED] = f"it does not reach {peers} in the private network: {advice}"
    elif cut_off:
        first = min(cut_off)
        attributes[PRIVATE_NETWORK_BLOCKED] = (
            f"allocation {first[:8]} has no link to the private network: {cut_off[first]}"
        )
    # after a disaster, the first new machine has nobody to be reached by
    has_running_peers = any(not pair.peer.is_lost for pair in core.pairs.values())
    if own.sighting is None and has_running_peers and not problem:
        attributes[PRIVATE_NETWORK_PROBLEM] = (
            f"no other node has reached it yet; is UDP port {place.settings.port} open?"
        )
    is_usable = PRIVATE_NETWORK_PROBLEM not in attributes
    networks = (NodeNetwork(device=names.uplink, ip=place.node, mode=PRIVATE_MODE),) if is_usable else ()
    return Advertisement(attributes, networks, (place.settings.port,))


def pair_statuses(core: MemberCore, of_routes: Collection[str], now_s: float) -> tuple[PairStatus, ...]:
    own, place = core.own, core.place
    if own is None or place is None:
        return ()
    needed = core.peers_with_work(of_routes, now_s)
    statuses = []
    for pair in sorted(core.pairs.values(), key=lambda pair: pair.peer.name):
        state = pair.state(now_s)
        is_connected = state is PairState.CONNECTED
        statuses.append(
            PairStatus(
                peer_id=pair.peer.node_id,
                peer_name=pair.peer.name,
                state=state,
                endpoint=pair.path.endpoint,
                delay_ns=int(pair.delay_s * NS_PER_S) if is_connected else 0,
                mtu=pair.path.mtu if is_connected else 0,
                carries_work=pair.peer.node_id in needed,
                remedy=remedy(own, pair.peer, place.settings.port) if state is PairState.BROKEN else "",
            )
        )
    return tuple(statuses)


def detours(core: MemberCore, now_s: float) -> dict[str, Detour]:
    """By node id."""
    place = core.place
    if place is None:
        return {}
    return {
        pair.peer.node_id: Detour(place.settings.node_address(pair.peer.slot), host_of(pair.path.endpoint))
        for pair in core.pairs.values()
        if pair.is_detour(now_s)
    }
