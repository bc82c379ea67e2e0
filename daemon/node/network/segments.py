"""The packet rules that keep the segments of the bridge apart. Pure.

Theory: the bridge passes a frame to or from a member of a segment only if both interfaces share a segment, and the node
routes to a member only replies and what arrives at a mapped port. With br_netfilter, which Docker loads, a packet
passes both the bridge's and the router's chain. So the one that can judge the packet marks it for the other.

Source: nft(8).
"""

from collections import defaultdict
from collections.abc import Iterable

from daemon.node.network.plan import PORT_PREFIX, Bridge, Lease, mac_of
from plugins.older_agents import LEGACY_PORT_PREFIX

#: one bit of the packet mark. The kernel clears the mark of a packet that leaves an allocation.
_BIT = "0x40"
_ALLOW, _IS_ALLOWED = f"meta mark set meta mark | {_BIT} accept", f"meta mark & {_BIT} != 0 accept"


def segment_rules(bridge: Bridge, leases: Iterable[Lease]) -> str:
    """For `nft -f`, which replaces the rules in one step. Without members, it removes them."""
    members = [each for each in leases if each.membership.segments]
    closed = {name for each in members for name in each.membership.internal}
    internal = [each for each in members if closed.issuperset(each.membership.segments)]
    lines = []
    for family, chains in (("bridge", _bridged), ("inet", _routed)):
        table = _table(bridge, family)
        lines += [f"add table {table}", f"delete table {table}"]
        for hook, priority, rules in chains(bridge, members, internal) if members else ():
            lines.append(f"add table {table}")
            lines.append(f"add chain {table} {hook} {{ type filter hook {hook} priority {priority}; }}")
            # nft has no empty sets, and such a rule would match nothing
            lines += [f"add rule {table} {hook} {rule}" for rule in rules if _set(()) not in rule]
    return "\n".join(lines) + "\n"


def segment_tables(bridge: Bridge, leases: Iterable[Lease]) -> list[str]:
    """The tables that these allocations need, each with its family."""
    has_members = any(lease.membership.segments for lease in leases)
    return [_table(bridge, family) for family in ("bridge", "inet")] if has_members else []


def table_name(bridge: Bridge) -> str:
    return f"{bridge.name}-segments"


def _table(bridge: Bridge, family: str) -> str:
    return f"{family} {table_name(bridge)}"


def _bridged(bridge: Bridge, members: list[Lease], internal: list[Lease]) -> list[tuple[str, int, list[str]]]:
    def forged(field: str, values: dict[str, str]) -> str:
        pairs = (f'"{port}" . {at}' for at, port in values.items())
        return f"iifname . {field} != {_set(pairs)} drop"

    # the other rules and the name server know a member by its address
    guard = [f'iifname != "{PORT_PREFIX}*" iifname != "{LEGACY_PORT_PREFIX}*" accept']
    own = {f"{ip} saddr": _addresses(bridge, ip, members) for ip in bridge.families}
    guard += [f"iifname {_ports(internal)} {forged('ip saddr', own['ip saddr'])}"]
    if bridge.subnet_ipv6:
        guard += [
            f"iifname {_ports(internal)} ip6 saddr != fe80::/10 {forged('ip6 saddr', own['ip6 saddr'])}"
        ]
    own |= {
        "arp saddr ip": own["ip saddr"],
        "ether saddr": {mac_of(each.address): each.port for each in members},
    }
    guard += [f"{field} {_set(values)} {forged(field, values)}" for field, values in own.items()]
    segments = defaultdict(list)
    for each in members:
        for name in each.membership.segments:
            segments[name].append(each)
    forward = [
        _IS_ALLOWED,
        *(f"iifname {_ports(peers)} oifname {_ports(peers)} {_ALLOW}" for peers in segments.values()),
        *(f"{side} {_ports(members)} drop" for side in ("iifname", "oifname")),
    ]
    return [("prerouting", -200, guard), ("forward", -200, forward)]


def _routed(bridge: Bridge, members: list[Lease], internal: list[Lease]) -> list[tuple[str, int, list[str]]]:
    mapped, closed = [], []
    for ip in bridge.families:
        subnet = bridge.subnet if ip == "ip" else bridge.subnet_ipv6
        mapped.append(f'iifname "{bridge.name}" {ip} daddr {subnet} ct status dnat {_ALLOW}')
        closed += [
            f"{ip} {side} {_set(_addresses(bridge, ip, internal))} drop" for side in ("saddr", "daddr")
        ]
    forward = [f"ct status dnat {rule}" for rule in closed]
    forward += [f'iifname "{bridge.name}" oifname "{bridge.name}" {_IS_ALLOWED}', *closed]
    forward += ["ct state established,related accept", "ct status dnat accept"]
    forward += [f"{ip} daddr {_set(_addresses(bridge, ip, members))} drop" for ip in bridge.families]
    # -90: after the addresses were translated
    return [("prerouting", -90, mapped), ("forward", -10, forward)]


def _addresses(bridge: Bridge, ip: str, leases: list[Lease]) -> dict[str, str]:
    """Each with its interface."""
    if ip == "ip":
        return {address: each.port for each in leases for address in (each.address, *each.inherited)}
    return {bridge.ipv6_of(each.address): each.port for each in leases}


def _ports(leases: list[Lease]) -> str:
    return _set(f'"{each.port}"' for each in leases)


def _set(items: Iterable[str]) -> str:
    return f"{{ {', '.join(items)} }}"
