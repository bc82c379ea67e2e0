"""The packet rules for the networks of allocations. Pure.

Theory: the node translates addresses: a packet to a mapped port of the node goes on to the allocation, and what an
allocation sends to other machines comes from the node's address. `ruleset` describes the rules of all allocations
together. So one call puts everything right, whatever was there before.

Not here: the rules in the machine's own firewall (firewall.py).
Source: nft(8).
"""

from collections.abc import Iterable, Sequence

from daemon.node.network.plan import INSIDE, LOCALHOST, PROTOCOLS, Bridge, Lease

_LOOPBACK = "127.0.0.0/8"
#: the configuration of nginx or HAProxy in many Compose projects names it.
_DOCKERS_RESOLVER = "127.0.0.11"
_LOCALHOST = f"{{ {', '.join(LOCALHOST)} }}"


def ruleset(bridge: Bridge, leases: Sequence[Lease], dns_port: int = 0) -> str:
    """All rules, for `nft -f`, which replaces those of before in one step.

    `dns_port`: where the agent answers questions that go to the bridge's port 53; 0: it does not.
    """
    table, name, gateway = f"ip {bridge.table}", bridge.name, bridge.gateway
    lines = [
        *(line for family in bridge.families for line in _table(bridge, family)),
        # the bridge may carry packets of the node's loopback interface; allocations must not send any to it
        f"add chain {table} guard {{ type filter hook prerouting priority -300; policy accept; }}",
        f'add rule {table} guard iifname "{name}" ip daddr {_LOOPBACK} drop',
        f'add rule {table} outgoing ip saddr {_LOOPBACK} oifname "{name}" masquerade',
    ]
    if dns_port:
        # the agent does not take port 53 itself: a job that is a name server wants it at all addresses
        asked = f'insert rule {table} incoming iifname "{name}" ip daddr {gateway}'
        lines += [f"{asked} {each} dport 53 dnat to {gateway}:{dns_port}" for each in PROTOCOLS]
    return "\n".join(lines) + "\n" + more_ports(bridge, leases)


def _table(bridge: Bridge, ip: str) -> list[str]:
    table = f"{ip} {bridge.table}"
    inside, address = (bridge.subnet, "ipv4_addr") if ip == "ip" else (bridge.subnet_ipv6, "ipv6_addr")
    key = f"inet_proto . inet_service : {address} . inet_service"
    # the kernel sends nothing of ::1 over a bridge. Who is refused there tries 127.0.0.1 at once
    local = "fib daddr type local" if ip == "ip" else "ip6 daddr != ::1 fib daddr type local"
    here = f"add rule {table} %s {local} dnat {ip} to %smeta l4proto . th dport map @%s"
    return [
        f"add table {table}",
        f"add map {table} everywhere {{ type {key}; }}",
        f"add map {table} at {{ type {address} . {key}; }}",
        f"add chain {table} incoming {{ type nat hook prerouting priority -100; policy accept; }}",
        f"add chain {table} local {{ type nat hook output priority -100; policy accept; }}",
        f"add chain {table} outgoing {{ type nat hook postrouting priority 100; policy accept; }}",
        f"flush table {table}",
        *(here % (chain, f"{ip} daddr . ", "at") for chain in ("incoming", "local")),
        *(
            [f"add rule {table} local ip daddr {_LOOPBACK} ip daddr != {_LOCALHOST} return"]
            if ip == "ip"
            else []
        ),
        *(here % (chain, "", "everywhere") for chain in ("incoming", "local")),
        f'add rule {table} outgoing {ip} saddr {inside} oifname != "{bridge.name}" masquerade',
        # otherwise an allocation would get the answer of another one from an address that it has not asked
        f"add rule {table} outgoing {ip} saddr {inside} {ip} daddr {inside} ct status dnat masquerade",
        *(f"flush map {table} {kept}" for kept in ("at", "everywhere")),
    ]


def resolver_rules(bridge: Bridge) -> str:
    """For an allocation's own namespace: the node's name server also responds at the address of Docker's."""
    table = f"ip {bridge.table}"
    asked = f"add rule {table} local ip daddr {_DOCKERS_RESOLVER}"
    lines = [
        f"add table {table}",
        f"add chain {table} local {{ type nat hook output priority -100; }}",
        f"add chain {table} outgoing {{ type nat hook postrouting priority 100; }}",
        f"add chain {table} guard {{ type filter hook prerouting priority -300; }}",
        f"flush table {table}",
        *(f"{asked} {protocol} dport 53 dnat to {bridge.gateway}" for protocol in PROTOCOLS),
        f'add rule {table} outgoing ip saddr {_LOOPBACK} oifname "{INSIDE}" masquerade',
        # these queries need route_localnet, which would also open the loopback interface to the neighbours
        *(f'add rule {table} guard iifname != "lo" ip {end} {_LOOPBACK} drop' for end in ("saddr", "daddr")),
    ]
    return "\n".join(lines) + "\n"


def no_rules(bridge: Bridge) -> str:
    """What removes all rules, for `nft -f`. It does not matter whether they exist."""
    return "".join(
        f"{verb} table {ip} {bridge.table}\n" for ip in bridge.families for verb in ("add", "delete")
    )


def more_ports(bridge: Bridge, leases: Iterable[Lease]) -> str:
    """The mapped ports of these allocations, for `nft -f`, which adds them to the others. "": there are none.

    The kernel does this several times faster than it replaces all rules.
    """
    return "".join(f"add element {port} : {target} }}\n" for port, target in _targets(bridge, leases).items())


def fewer_ports(bridge: Bridge, ended: Iterable[Lease], others: Iterable[Lease]) -> str:
    """Like `more_ports`, for the removal of allocations. A port that another one has already stays."""
    ports = _targets(bridge, ended).keys() - _targets(bridge, others).keys()
    return "".join(f"delete element {port} }}\n" for port in sorted(ports))


def _targets(bridge: Bridge, leases: Iterable[Lease]) -> dict[str, str]:
    """Where each port leads. Of two allocations with one port, the older one is ending."""
    found = {}
    for lease in leases:
        for each in lease.mappings:
            place = f"at {{ {each.host_ip} . " if each.host_ip else "everywhere { "
            for ip in ["ip6" if ":" in each.host_ip else "ip"] if each.host_ip else bridge.families:
                address = lease.address if ip == "ip" else bridge.ipv6_of(lease.address)
                for protocol in each.protocols:
                    found[f"{ip} {bridge.table} {place}{protocol} . {each.port}"] = f"{address} . {each.to}"
    return found
