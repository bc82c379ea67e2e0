"""Configuration: frozen groups of settings with a reason for each default, presets, and checks across fields. Pure.

Theory: `LAN`, `WAN` and `LOCAL` are timings for three kinds of network. The `Config` of a member uses one of them, and
contains the member's identity and address. All members of a cluster should use the same timings.

Source: the published defaults of memberlist and serf.
"""

import ipaddress
from collections.abc import Mapping
from types import MappingProxyType

import msgspec

from gossip import limits
from gossip.errors import ConfigError
from gossip.model import PROTOCOL_MAX, PROTOCOL_MIN, Address, valid_name


class Probing(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How the failure detector probes members."""

    interval_s: float = 1.0
    """Seconds between probes of one member each. Detection takes about 1.6 intervals; traffic grows with 1/interval."""
    timeout_s: float = 0.5
    """Seconds to wait for a direct answer before helpers are asked to probe: the 99th percentile of the round trip."""
    helpers: int = 3
    """Members that are asked to probe for this one. With 3, at 10% packet loss, under 1% of probes get no answer."""
    awareness_max: int = 8
    """Limit of a member's doubt about its own health: an unhealthy member probes up to this many times more slowly."""


class Suspicion(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The time in which a suspect can refute the suspicion."""

    mult: int = 4
    """Minimum time = mult x log10(members) x probe interval. It applies after mult - 2 confirmations."""
    max_mult: int = 6
    """Maximum time, without confirmations = max_mult x the minimum. It protects against a single unhealthy accuser."""


class Spreading(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How news spreads."""

    interval_s: float = 0.2
    """Seconds between gossip messages while there is news."""
    fanout: int = 3
    """Number of members that get the news each time."""
    retransmit_mult: int = 4
    """Each message is sent mult x max(floor, ceil(log10(members + 1))) times by each member."""
    retransmit_floor: int = 3
    """Minimum for small clusters: with less, some members miss a message at 10-30% packet loss. 1 turns it off."""
    to_the_dead_s: float = 30.0
    """Seconds for which dead members still get the news, so that a member declared dead by mistake can refute it."""


class Exchange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Full state exchanges over TCP (push/pull), which repair what gossip has missed."""

    interval_s: float = 30.0
    """Seconds between exchanges. Above 32 members it grows with log2(members), to limit the load. 0 = never."""
    timeout_s: float = 10.0
    """Timeout of one stream in seconds, from the connection to the reply."""


class Lifecycle(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Handling of members that fail, leave and return."""

    reconnect_interval_s: float = 30.0
    """Seconds between attempts to reach a failed member. They repair partitions. 0 = never."""
    reconnect_timeout_s: float = 72 * 3600.0
    """Seconds after which a failed member is removed (reaped)."""
    tombstone_timeout_s: float = 72 * 3600.0
    """Seconds after which a member that left is removed."""
    reap_interval_s: float = 15.0
    """Seconds between checks for members to remove."""
    reclaim_s: float = 30.0
    """Seconds after a member's death until another machine may use its name. 0 = never."""
    broadcast_timeout_s: float = 5.0
    """Seconds to wait until a leave has been sent to other members."""
    leave_delay_s: float = 1.0
    """Seconds for which a leaving member still answers, so that no member suspects it while the leave spreads."""


class Queries(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Queries to all members."""

    timeout_mult: int = 16
    """Deadline of a query = gossip interval x mult x ceil(log10(members + 1))."""


class Timing(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All timings. Start from a preset, and change single fields with `msgspec.structs.replace`."""

    probing: Probing = Probing()
    """Failure detection."""
    suspicion: Suspicion = Suspicion()
    """Time to refute a suspicion."""
    spreading: Spreading = Spreading()
    """Gossip."""
    exchange: Exchange = Exchange()
    """Push/pull."""
    lifecycle: Lifecycle = Lifecycle()
    """Reconnecting, reaping, leaving."""
    queries: Queries = Queries()
    """Queries."""


LAN = Timing()
"""One data centre: all members of a cluster of 5 know of a death in about 6 s."""

WAN = Timing(
    probing=Probing(interval_s=5.0, timeout_s=3.0),
    suspicion=Suspicion(mult=6),
    spreading=Spreading(interval_s=0.5, fanout=4, to_the_dead_s=60.0),
    exchange=Exchange(interval_s=60.0, timeout_s=30.0),
)
"""Several data centres: longer timeouts; it takes about 40 s to declare a member dead."""

LOCAL = Timing(
    probing=Probing(timeout_s=0.2, helpers=1),
    suspicion=Suspicion(mult=3),
    spreading=Spreading(interval_s=0.1, retransmit_mult=2, to_the_dead_s=15.0),
    exchange=Exchange(interval_s=15.0, timeout_s=1.0),
    lifecycle=Lifecycle(reconnect_interval_s=10.0, leave_delay_s=0.3),
)
"""Loopback: for development and tests."""


class Config(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One member: its name, its addresses, its cluster and keys, and the timings."""

    name: str
    """Unique in the cluster: at most 128 letters, digits, dots, dashes and underscores."""
    host: str = "0.0.0.0"
    """IP address to listen on, UDP and TCP."""
    port: int = 7946
    """Port to listen on; 0 takes a free one."""
    advertise_host: str = ""
    """IP address for other members. Empty: `host`, or the address of the default route if `host` is a wildcard."""
    advertise_port: int = 0
    """Port for other members. 0: the port on which this member listens."""
    member_id: str = ""
    """Permanent identity of this member's data (a UUID). With it, the member can return at once under another
    address. Without it, the name is free only after `reclaim_s`."""
    label: str = ""
    """The cluster's id. Packets with another label are dropped. With keys, it is authenticated. Empty: none."""
    tags: Mapping[str, str] = {}
    """Metadata that is sent to all members; at most 512 bytes when encoded."""
    required_tags: Mapping[str, str] = {}
    """Tags that every member must have. Members without them are rejected, at the join and later."""
    keys: tuple[bytes, ...] = ()
    """AES keys of 16, 24 or 32 bytes. The first one encrypts, all can decrypt. Empty: no encryption."""
    lasting_keys: tuple[bytes, ...] = ()
    """Keys that all members get from elsewhere, for example derived from a secret that they share. They are accepted
    for as long as they are configured here, and no rotation removes them. The first one encrypts, unless `keys` has
    one."""
    verify_incoming: bool = True
    """With keys: reject unencrypted packets. False only while encryption is being turned on in a running cluster."""
    verify_outgoing: bool = True
    """With keys: encrypt what is sent. False only while encryption is being turned on."""
    keyring_path: str = ""
    """File (mode 0600) that keeps the keys across restarts. It has priority over `keys`. Empty: none."""
    snapshot_path: str = ""
    """File with the known members and clocks, to find the cluster again after a restart. Empty: none."""
    rejoin_after_leave: bool = False
    """Rejoin from the snapshot even if this member left the cluster before the restart."""
    yield_name: bool = True
    """If another member has the same name, and most members know that one: leave the cluster. False: only report it."""
    ignore_old_events: bool = True
    """Do not deliver user events that were sent before this member joined."""
    protocol: int = PROTOCOL_MAX
    """Protocol version to use. Lower it during a rolling upgrade, until every member understands the new one."""
    timing: Timing = LAN
    """A preset, or a changed copy of one."""


def validate(config: Config) -> None:
    """Check every field, and whether the fields fit together. Raises: ConfigError with all problems at once."""
    problems = [*_identity_problems(config), *_timing_problems(config.timing)]
    if problems:
        raise ConfigError(f"configuration of member {config.name!r}: " + "; ".join(problems))


def _identity_problems(config: Config) -> list[str]:
    problems = []
    if not valid_name(config.name):
        problems.append(f"name must be 1-{limits.NAME_BYTES_MAX} of letters, digits, '.', '_' and '-'")
    for field in ("host", "advertise_host"):
        value = getattr(config, field)
        if value and not _is_ip(value):
            problems.append(f"{field} must be an IP address, not {value!r}")
        elif value and ipaddress.ip_address(value).is_multicast:
            problems.append(f"{field} must be the address of one machine, not the group {value}")
    for field in ("port", "advertise_port"):
        if not 0 <= getattr(config, field) <= 65535:
            problems.append(f"{field} must be 0-65535")
    if config.advertise_host in ("0.0.0.0", "::"):
        problems.append("advertise_host must be an address that others can reach, not a wildcard")
    elif (
        config.advertise_host
        and config.host != "::"
        and (":" in config.advertise_host) != (":" in config.host)
    ):
        problems.append(
            f"others cannot reach advertise_host {config.advertise_host} while host is {config.host}: "
            "both must be IPv4 or both IPv6, or host '::'"
        )
    if len(config.label.encode()) > limits.LABEL_BYTES_MAX:
        problems.append(f"label must be at most {limits.LABEL_BYTES_MAX} bytes")
    if len(config.member_id) > limits.NAME_BYTES_MAX:
        problems.append(f"member_id must be at most {limits.NAME_BYTES_MAX} bytes")
    if any(len(key) not in (16, 24, 32) for key in (*config.keys, *config.lasting_keys)):
        problems.append("keys must be of 16, 24 or 32 bytes")
    if not PROTOCOL_MIN <= config.protocol <= PROTOCOL_MAX:
        problems.append(f"protocol must be {PROTOCOL_MIN}-{PROTOCOL_MAX}")
    pairs = [*config.tags.items(), *config.required_tags.items()]
    if any(type(text) is not str for pair in pairs for text in pair):
        problems.append("tags and required_tags must map text to text")
    missing = {key: value for key, value in config.required_tags.items() if config.tags.get(key) != value}
    if missing:
        problems.append(f"tags must include required_tags: {dict(missing)!r}")
    return problems


def _timing_problems(timing: Timing) -> list[str]:
    problems = []
    probing, suspicion, spreading = timing.probing, timing.suspicion, timing.spreading
    if probing.timeout_s <= 0 or probing.interval_s <= probing.timeout_s:
        problems.append("probing: 0 < timeout_s < interval_s, or helpers would have no time to respond")
    if probing.helpers < 0:
        problems.append("probing: helpers must be 0 or more")
    if not 1 <= probing.awareness_max <= 64:
        problems.append("probing: awareness_max must be 1-64")
    if suspicion.mult < 1 or suspicion.max_mult < 1:
        problems.append("suspicion: mult and max_mult must be 1 or more")
    if spreading.interval_s <= 0 or spreading.fanout < 1 or spreading.retransmit_mult < 1:
        problems.append("spreading: interval_s, fanout and retransmit_mult must be positive")
    if spreading.retransmit_floor < 1:
        problems.append("spreading: retransmit_floor must be 1 or more")
    if spreading.interval_s > probing.interval_s:
        problems.append(
            "spreading: interval_s must not exceed probing's, or suspects hear too late to refute"
        )
    if timing.exchange.interval_s < 0 or timing.exchange.timeout_s <= 0:
        problems.append("exchange: interval_s must be 0 or more and timeout_s positive")
    life = timing.lifecycle
    if min(life.reconnect_interval_s, life.reclaim_s, life.broadcast_timeout_s, life.leave_delay_s) < 0:
        problems.append("lifecycle: no field may be negative")
    if life.reap_interval_s <= 0:
        problems.append("lifecycle: reap_interval_s must be positive")
    if min(life.reconnect_timeout_s, life.tombstone_timeout_s) < max(spreading.to_the_dead_s, life.reclaim_s):
        problems.append(
            "lifecycle: timeouts must not be below to_the_dead_s and reclaim_s, or the dead return"
        )
    if timing.queries.timeout_mult < 1:
        problems.append("queries: timeout_mult must be 1 or more")
    return problems


def _is_ip(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def advertised(config: Config, bound: Address) -> Address:
    """The address that other members are told, given the bound one."""
    return (config.advertise_host or bound[0], config.advertise_port or bound[1])


PRESETS: Mapping[str, Timing] = MappingProxyType({"lan": LAN, "wan": WAN, "local": LOCAL})
"""The presets by name, for command lines."""
