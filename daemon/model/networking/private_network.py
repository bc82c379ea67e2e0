"""The private network of a region: its members, the allocations in it, and how its range is divided. Pure.

Theory: the range has 256 equal parts. The node with the slot N gives the addresses of part N to its allocations, and is
itself the Nth address of part 0.
"""

import re
from enum import StrEnum
from functools import lru_cache
from ipaddress import IPv4Network

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput
from daemon.model.networking.addresses import parse_ip
from daemon.model.resources import Network

MEMBERS_MAX = 250
SLOTS = range(1, 255)
#: the segment of all groups of a namespace that name none. Their aliases are only for their own job.
DEFAULT_SEGMENT = ""
#: the most addresses that a node announces for its tunnel.
ENDPOINTS_MAX = 8
_PARENT_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10")
_PREFIXES = range(12, 17)
_PUBLIC_KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")
_ENDPOINT = re.compile(
    r"(?:(?P<ipv4>[0-9.]{7,15})|\[(?P<ipv6>[0-9a-f.]*:[0-9a-f:.]{1,44})\]):(?P<port>[0-9]{1,5})"
)


@lru_cache(maxsize=4)
def _parts(subnet: str) -> tuple[IPv4Network, ...]:
    return tuple(IPv4Network(subnet).subnets(prefixlen_diff=8))


class NetworkSettings(Wire, frozen=True, kw_only=True):
    """What `cluster network enable` has chosen."""

    subnet: str = "10.83.0.0/16"
    port: int = 4651

    @property
    def range(self) -> IPv4Network:
        return IPv4Network(self.subnet)

    def part(self, slot: int) -> IPv4Network:
        return _parts(self.subnet)[slot]

    def node_address(self, slot: int) -> str:
        """Where the node itself is reached, for routes and the mesh."""
        return str(self.part(0)[slot])

    def router_address(self, slot: int) -> str:
        """The gateway of the node's allocations, which also responds to probes."""
        return str(self.part(slot)[1])

    def is_for_allocs(self, slot: int, address: str) -> bool:
        part = self.part(slot)
        parsed = parse_ip(address)
        return parsed is not None and parsed.version == 4 and int(part[1]) < int(parsed) < int(part[-1])


class EnabledNetwork(Wire, frozen=True, kw_only=True):
    """The only row of its table."""

    settings: NetworkSettings = NetworkSettings()
    #: the slot that was assigned last. A free one rests as long as possible.
    last_slot: int = 0


class Attachment(Wire, frozen=True, kw_only=True):
    """An allocation's place in the network. Its node states the address; the servers add whose it is."""

    alloc_id: str
    address: str
    #: its aliases lead to it: it is not stopping.
    is_listed: bool = True
    node_id: str = ""
    namespace: str = ""
    #: that of the allocation, which its replacement has too.
    name: str = ""
    #: for a run, that of its parent.
    job_id: str = ""
    #: name -> its aliases there.
    segments: dict[str, tuple[str, ...]] = {}
    #: with start-first, the allocation that it will take over from.
    overlaps: str = ""
    #: it has the mode `bridge`, and takes part while its job changes to or from the mode `private`.
    is_guest: bool = False
    #: only in a map: the group, if that has `postgres`. Only its primary is listed.
    database: str = ""

    @property
    def segment_keys(self) -> list[tuple[str, str]]:
        return [(self.namespace, name) for name in self.segments]


class Sighting(Wire, frozen=True, kw_only=True):
    """From where a node's packets have reached another node."""

    observer_id: str = ""
    endpoint: str = ""
    #: that is none of the addresses that the node has announced.
    is_translated: bool = False


class Peer(Wire, frozen=True, kw_only=True):
    """What every member knows about a member."""

    node_id: str
    slot: int = 0
    public_key: str = ""
    #: `ADDRESS:PORT`, the best one first.
    endpoints: tuple[str, ...] = ()
    #: None: no other node has reached it yet.
    sighting: Sighting | None = None
    #: these two come from the node's record, and are not stored here.
    name: str = ""
    is_lost: bool = False

    @property
    def is_behind_nat(self) -> bool:
        return self.sighting is not None and self.sighting.is_translated

    def seen_at(self, endpoint: str, observer_id: str) -> Sighting:
        announced = {host_of(own) for own in self.endpoints}
        return Sighting(
            observer_id=observer_id, endpoint=endpoint, is_translated=host_of(endpoint) not in announced
        )


class Member(Wire, frozen=True, kw_only=True):
    """The row of one node."""

    peer: Peer
    attachments: tuple[Attachment, ...] = ()
    #: of the node's own last report.
    report_index: int = 0


class Roster(Wire, frozen=True, kw_only=True):
    """The part of a node's map that is the same for all. `settings` None: the network is off."""

    settings: NetworkSettings | None = None
    peers: tuple[Peer, ...] = ()


class Directory(Wire, frozen=True, kw_only=True):
    """The part of a node's map that is about allocations: its own, and those that share a segment with one."""

    attachments: tuple[Attachment, ...] = ()
    #: (namespace, id) of the jobs whose bridged allocations of other versions are guests.
    hosting_jobs: tuple[tuple[str, str], ...] = ()
    #: the ids of those allocations that are failing.
    failing: tuple[str, ...] = ()


class PairState(StrEnum):
    CONNECTED = "connected"
    #: it is too early to tell.
    CONNECTING = "connecting"
    BROKEN = "broken"
    #: the servers have lost the peer, too.
    PEER_DOWN = "peer-down"


class PairStatus(Wire, frozen=True, kw_only=True):
    """How one node reaches another."""

    peer_id: str
    peer_name: str = ""
    state: PairState = PairState.CONNECTING
    #: where the peer has last responded.
    endpoint: str = ""
    #: the round trip, and the largest packet that passes; 0 unless it is connected.
    delay_ns: int = 0
    mtu: int = 0
    #: allocations on both share a segment, or routes or the mesh need the pair.
    carries_work: bool = False
    remedy: str = ""


def is_endpoint(text: str) -> bool:
    """Whether it is `IPV4:PORT` or `[IPV6]:PORT`, at which another machine could be."""
    match = _ENDPOINT.fullmatch(text)
    if match is None:
        return False
    address = parse_ip(match["ipv4"] or match["ipv6"])
    if address is None or not 0 < int(match["port"]) < 65536:
        return False
    return not (
        address.is_loopback or address.is_unspecified or address.is_multicast or address.is_link_local
    )


def host_of(endpoint: str) -> str:
    return endpoint.rpartition(":")[0].strip("[]")


def is_public_key(text: str) -> bool:
    return _PUBLIC_KEY.fullmatch(text) is not None


def aliases_by_segment(network: Network) -> dict[str, tuple[str, ...]]:
    """The segments of a group, each with the group's aliases there."""
    segments = {segment.name: segment.aliases for segment in network.segments} or {DEFAULT_SEGMENT: ()}
    return {
        name: tuple(sorted({alias.lower() for alias in (*network.aliases, *aliases)}))
        for name, aliases in segments.items()
    }


def check_settings(settings: NetworkSettings) -> None:
    """Raises: InvalidInput."""
    if not 0 < settings.port < 65536:
        raise InvalidInput(f"the port must be between 1 and 65535, not {settings.port}")
    try:
        whole = settings.range
    except ValueError:
        whole = None
    is_private = whole is not None and any(whole.subnet_of(IPv4Network(parent)) for parent in _PARENT_RANGES)
    if whole is None or not is_private or whole.prefixlen not in _PREFIXES or str(whole) != settings.subnet:
        raise InvalidInput(
            f"{settings.subnet[:60]!r} cannot be the subnet: it must be a private IPv4 range between "
            f"/{_PREFIXES[0]} and /{_PREFIXES[-1]}, such as {NetworkSettings().subnet}"
        )


def supersedes(new: Sighting, stored: Sighting | None, *, has_observer: bool) -> bool:
    """Whether a sighting takes the place of the stored one. `has_observer`: that one's observer is still a member.

    A node is behind NAT if any other sees it so, although its neighbours do not.
    """
    if stored is None:
        return True
    if not stored.is_translated:
        return new.is_translated
    if new.observer_id == stored.observer_id:
        return new != stored
    return not has_observer
