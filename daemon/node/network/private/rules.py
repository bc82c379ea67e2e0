"""The packet rules of the router, and those inside an allocation, for `nft -f`. Pure.

Theory: the router's rules for segments keep no state, so no connection outlasts the removal of an address. WireGuard
has checked the source of what comes from the tunnel, and the rules check that of each local link.

Source: nft(8).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from daemon.model.networking.private_network import Attachment
from daemon.node.network import plan
from daemon.node.network.private.layout import MARK, TO_NODE, Names, Place, link_name
from daemon.node.network.private.successors import Redirects

_TABLE = "encamp-private"
_FORWARD = f"meta mark set {MARK} accept"


def router_rules(
    place: Place,
    names: Names,
    local: Collection[Attachment],
    remote: Collection[Attachment],
    service_ports: Mapping[int, str],
    redirects: Redirects,
) -> str:
    """`local`: this node's confirmed allocations.

    `service_ports`: the address of each port of routes and the mesh.
    """
    tunnel, nodes = f'"{names.tunnel}"', place.settings.part(0)
    admit = [
        'iifname "lo" accept',
        f"iifname {tunnel} ip daddr {place.router} ip protocol icmp accept",
        f"iifname {tunnel} ip saddr {nodes} ct status dnat ct direction original {_FORWARD}",
        f'iifname "{TO_NODE}" ct status dnat ct direction reply {_FORWARD}',
        f'iifname "{TO_NODE}" ip saddr {place.node} ip daddr {nodes} {_FORWARD}',
        f"iifname {tunnel} ip daddr {place.node} ct direction reply {_FORWARD}",
        # it is no relay
        f"iifname {tunnel} ip daddr != {place.subnet} drop",
    ]
    if local:
        sources = _set(f'"{link_name(attachment.alloc_id)}" . {attachment.address}' for attachment in local)
        admit.append(f"iifname != {tunnel} iifname . ip saddr != {sources} drop")
        admit.append(f"ip daddr {place.router} ct status dnat accept")
        admit += [f"ip saddr {members} ip daddr {members} {_FORWARD}" for members in _segments(local, remote)]
    forward = ["tcp flags syn tcp option maxseg size set rt mtu"]
    if local and redirects.ended:
        # only older connections still have such a destination. Before Linux 5.9, prerouting cannot reject
        to_ended = f"iifname != {tunnel} ip daddr {_set(sorted(redirects.ended))} meta l4proto tcp"
        admit.append(f"{to_ended} {_FORWARD}")
        forward.append(f"{to_ended} reject with tcp reset")
    translate = _redirections(place, redirects.successors) if local else []
    if instances := sorted(attachment.address for attachment in local if attachment.database):
        # those of a database must reach each other, whatever their roles
        translate.insert(0, f"ip saddr {_set(instances)} accept")
    if service_ports:
        targets = _set(f"{port} : {address}" for port, address in sorted(service_ports.items()))
        translate.append(
            f"iifname {tunnel} ip saddr {nodes} ip daddr {place.node} dnat to tcp dport map {targets}"
        )
    return _table(
        "ip",
        ("translate", "type nat hook prerouting priority -100", translate),
        ("admit", "type filter hook prerouting priority 0; policy drop", admit),
        ("pass", "type filter hook forward priority 0", forward),
    )


def _redirections(place: Place, redirects: Mapping[str, str]) -> list[str]:
    """The segments judge the new destination. The router refuses a connection, because nothing listens there."""
    rules = []
    of_allocs = f"ip saddr {place.subnet}"
    if moved := [f"{address} : {successor}" for address, successor in sorted(redirects.items()) if successor]:
        rules.append(f"{of_allocs} dnat to ip daddr map {_set(moved)}")
    if gone := sorted(address for address, successor in redirects.items() if not successor):
        rules.append(f"{of_allocs} ip daddr {_set(gone)} meta l4proto tcp dnat to {place.router}")
    return rules


def _segments(local: Collection[Attachment], remote: Collection[Attachment]) -> list[str]:
    """The addresses of each segment that has a member here."""
    members = defaultdict(set)
    for attachment in (*local, *remote):
        for key in attachment.segment_keys:
            members[key].add(attachment.address)
    joined = {key for attachment in local for key in attachment.segment_keys}
    return sorted({_set(sorted(members[key])) for key in joined})


def alloc_rules(address: str, gateway: str, mappings: Iterable[plan.Mapping]) -> str:
    """From the bridge, an allocation takes only replies and its mapped ports, whatever becomes of the node's rules.

    Those of TCP lead to its private address, because some programs listen only at the address of their host name.
    Over UDP, the reply of any other program would come from the wrong address.
    """
    bridge = f'iifname "{plan.INSIDE}"'
    admit = [
        f'iifname != "{plan.INSIDE}" accept',
        "ct state established,related accept",
        "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",
    ]
    ports = defaultdict(set)
    for mapping in mappings:
        source = f"ip saddr {gateway} " if mapping.host_ip in plan.LOCALHOST else ""
        for protocol in mapping.protocols:
            ports[f"{source}{protocol} dport"].add(mapping.to)
    admit += [f"{match} {_set(map(str, sorted(numbers)))} accept" for match, numbers in sorted(ports.items())]
    # before the translation, and after connections are tracked
    guard = _table("inet", ("admit", "type filter hook prerouting priority -150; policy drop", admit))
    translate = [f"{bridge} meta l4proto tcp dnat to {address}"] if ports else []
    return guard + _table("ip", ("translate", "type nat hook prerouting priority -100", translate))


def _table(family: str, *chains: tuple[str, str, list[str]]) -> str:
    """Replaces the table in one step. Each chain: its name, its hook, its rules."""
    table = f"{family} {_TABLE}"
    lines = [f"add table {table}", f"delete table {table}", f"add table {table}"]
    for name, hook, rules in chains:
        lines.append(f"add chain {table} {name} {{ {hook}; }}")
        lines += [f"add rule {table} {name} {rule}" for rule in rules]
    return "\n".join(lines) + "\n"


def _set(items: Iterable[str]) -> str:
    return f"{{ {', '.join(items)} }}"
