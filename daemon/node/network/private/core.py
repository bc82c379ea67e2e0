"""Decides what a node's router must be, and what the node reports. Pure.

Theory: the map in effect is the last one in which this node was a member. So its allocations keep their network
while the servers have forgotten the node, or have been replaced by others. A lease is the node's own decision, and
counts for packets and names only while the map confirms it.
"""

from collections.abc import Collection, Mapping
from ipaddress import IPv4Address
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.networking.private_network import (
    Attachment,
    Directory,
    PairState,
    Peer,
    Roster,
    is_endpoint,
    supersedes,
)
from daemon.node.network.private.aliases import Nodes
from daemon.node.network.private.layout import Place, peer_ranges
from daemon.node.network.private.pairs import Pair, Path
from daemon.node.network.private.peers import TunnelPeer
from daemon.node.network.private.successors import Redirects, redirects, with_owners


class PrivateLease(Wire, frozen=True, kw_only=True):
    """The address of one allocation."""

    address: str
    #: its replacement on this node gets the same address, because clients such as nginx resolve a name only once.
    name: str = ""
    is_guest: bool = False


class Stored(Wire, frozen=True, kw_only=True):
    """All that the node needs after a boot without servers."""

    #: the one after which the router was named.
    bridge_name: str
    roster: Roster = Roster()
    directory: Directory = Directory()
    #: by allocation id.
    leases: dict[str, PrivateLease] = {}
    #: free address -> the name of its last owner.
    released: dict[str, str] = {}
    last_address: str = ""
    #: see successors.py.
    owners: dict[str, str] = {}
    #: by the public key of each peer.
    paths: dict[str, Path] = {}


class Claims(NamedTuple):
    """A report, without what identifies its node."""

    slot: int
    attachments: tuple[Attachment, ...]
    sightings: dict[str, str]


class MemberCore:
    """One node's view of the network."""

    def __init__(self, node_id: str, stored: Stored, now_s: float) -> None:
        self._node_id = node_id
        self._stored = stored
        #: by public key.
        self.pairs: dict[str, Pair] = {}
        #: what the servers have said last; None: nothing yet.
        self.latest: tuple[Roster, Directory] | None = None
        self._follow_peers(now_s)

    @property
    def stored(self) -> Stored:
        return replace(self._stored, paths={key: pair.path for key, pair in self.pairs.items()})

    @property
    def leases(self) -> Mapping[str, PrivateLease]:
        return self._stored.leases

    @property
    def directory(self) -> Directory:
        return self._stored.directory

    @property
    def own(self) -> Peer | None:
        """None until the node is a member."""
        return self._own_in(self._stored.roster)

    @property
    def place(self) -> Place | None:
        own, settings = self.own, self._stored.roster.settings
        return Place(settings, own.slot) if own is not None and settings is not None else None

    @property
    def has_allocs(self) -> bool:
        return any(not lease.is_guest for lease in self.leases.values())

    @property
    def is_switched_off(self) -> bool:
        """Whether the router can go."""
        return self.latest is not None and self.latest[0].settings is None and not self.has_allocs

    def _own_in(self, roster: Roster) -> Peer | None:
        return next((peer for peer in roster.peers if peer.node_id == self._node_id), None)

    # the map

    def hear(self, roster: Roster, directory: Directory, now_s: float) -> None:
        self.latest = roster, directory
        if self._own_in(roster) is None:
            return
        place_before, has_new_roster = self.place, roster is not self._stored.roster
        owners = with_owners(self._stored.owners, directory.attachments)
        self._stored = replace(self._stored, roster=roster, directory=directory, owners=owners)
        if has_new_roster:
            self._follow_peers(now_s)
        if self.place != place_before:
            leases = self.leases
            self._stored = replace(self._stored, leases={}, released={}, last_address="")
            for alloc_id, lease in leases.items():
                self.lease(alloc_id, lease.name, is_guest=lease.is_guest)

    def _follow_peers(self, now_s: float) -> None:
        pairs = {}
        for peer in self._stored.roster.peers:
            if peer.node_id != self._node_id:
                key = peer.public_key
                pairs[key] = self.pairs.get(key) or Pair(peer, self._stored.paths.get(key, Path()), now_s)
                pairs[key].follow(peer, now_s)
        self.pairs = pairs

    def forget(self) -> None:
        """After the router was removed."""
        self._stored = Stored(bridge_name=self._stored.bridge_name)
        self.pairs = {}

    # addresses

    def lease(self, alloc_id: str, name: str, *, is_guest: bool = False) -> PrivateLease | None:
        """The allocation's lease, which may be new. None: no address is free."""
        stored = self._stored
        if alloc_id not in stored.leases and (address := self._free_address(name)):
            self._stored = replace(
                stored,
                leases=stored.leases
                | {alloc_id: PrivateLease(address=address, name=name, is_guest=is_guest)},
                released={other: owner for other, owner in stored.released.items() if other != address},
                last_address=stored.last_address if address in stored.released else address,
            )
        return self.leases.get(alloc_id)

    def _free_address(self, name: str) -> str:
        """That of the name, or else the one that has rested longest."""
        stored, place = self._stored, self.place
        if place is None:
            return ""
        if kept := next((address for address, owner in stored.released.items() if owner == name), ""):
            return kept
        part = place.settings.part(place.slot)
        first, count = int(part[2]), part.num_addresses - 3
        start = int(IPv4Address(stored.last_address)) + 1 - first if stored.last_address else 0
        unavailable = {lease.address for lease in stored.leases.values()} | stored.released.keys()
        in_turn = (str(IPv4Address(first + (start + step) % count)) for step in range(count))
        oldest_released = next(iter(stored.released), "")
        return next((address for address in in_turn if address not in unavailable), oldest_released)

    def release(self, alloc_ids: Collection[str]) -> None:
        stored = self._stored
        ended = [lease for alloc_id, lease in stored.leases.items() if alloc_id in alloc_ids]
        if ended:
            self._stored = replace(
                stored,
                leases={
                    alloc_id: lease for alloc_id, lease in stored.leases.items() if alloc_id not in alloc_ids
                },
                released=stored.released | {lease.address: lease.name for lease in ended if lease.name},
            )

    # what follows for the router and for names

    @property
    def confirmed(self) -> list[Attachment]:
        """This node's allocations, as far as the map shows their leases."""
        return [
            attachment
            for attachment in self.directory.attachments
            if attachment.node_id == self._node_id
            and attachment.alloc_id in self.leases
            and self.leases[attachment.alloc_id].address == attachment.address
        ]

    @property
    def remote(self) -> list[Attachment]:
        return [
            attachment for attachment in self.directory.attachments if attachment.node_id != self._node_id
        ]

    def redirects(self, now_s: float) -> Redirects:
        down = (PairState.BROKEN, PairState.PEER_DOWN)
        unreachable = {pair.peer.node_id for pair in self.pairs.values() if pair.state(now_s) in down}
        return redirects(self._stored.owners, [*self.confirmed, *self.remote], unreachable, self.nodes.lost)

    def tunnel_peers(self, place: Place) -> dict[str, TunnelPeer]:
        return {
            key: TunnelPeer(
                frozenset(peer_ranges(place._replace(slot=pair.peer.slot))), next(iter(pair.endpoints), "")
            )
            for key, pair in self.pairs.items()
        }

    @property
    def nodes(self) -> Nodes:
        return Nodes(
            silent=frozenset(pair.peer.node_id for pair in self.pairs.values() if pair.is_silent),
            lost=frozenset(pair.peer.node_id for pair in self.pairs.values() if pair.peer.is_lost),
            failing_allocs=frozenset(self.directory.failing),
        )

    def peers_with_work(self, of_routes: Collection[str], now_s: float) -> set[str]:
        """The ids of the peers that this node needs. `of_routes`: the nodes to which routes and the mesh connect."""
        needed = {attachment.node_id for attachment in self.remote}
        for pair in self.pairs.values():
            if pair.peer.node_id in of_routes and pair.is_detour(now_s):
                needed.add(pair.peer.node_id)
        return needed

    def broken_peers(self, now_s: float) -> list[Peer]:
        broken = (pair.peer for pair in self.pairs.values() if pair.state(now_s) is PairState.BROKEN)
        return sorted(broken, key=lambda peer: peer.name)

    # what the servers lack

    def claims(self, public_key: str, endpoints: tuple[str, ...], listed: Collection[str]) -> Claims | None:
        """None if the servers have all of it. `listed`: the allocations that are not stopping."""
        if self.latest is None or self.latest[0].settings is None:
            return None
        roster, directory = self.latest
        attachments = tuple(
            Attachment(alloc_id=alloc_id, address=lease.address, is_listed=alloc_id in listed)
            for alloc_id, lease in sorted(self.leases.items())
        )
        stored = tuple(
            Attachment(
                alloc_id=attachment.alloc_id, address=attachment.address, is_listed=attachment.is_listed
            )
            for attachment in directory.attachments
            if attachment.node_id == self._node_id
        )
        sightings = self._sightings(roster)
        own = self._own_in(roster)
        is_known = own is not None and (own.public_key, own.endpoints) == (public_key, endpoints)
        if is_known and attachments == stored and not sightings:
            return None
        return Claims(
            slot=self.own.slot if self.own is not None else 0, attachments=attachments, sightings=sightings
        )

    def _sightings(self, roster: Roster) -> dict[str, str]:
        members = {peer.node_id for peer in roster.peers}
        sightings = {}
        for peer in roster.peers:
            pair = self.pairs.get(peer.public_key)
            if pair is None or not pair.is_responding or not is_endpoint(pair.path.endpoint):
                continue
            has_observer = peer.sighting is not None and peer.sighting.observer_id in members
            if supersedes(
                peer.seen_at(pair.path.endpoint, self._node_id), peer.sighting, has_observer=has_observer
            ):
                sightings[peer.node_id] = pair.path.endpoint
        return sightings
