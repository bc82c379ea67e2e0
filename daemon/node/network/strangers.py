"""The packet rules that keep strangers from private ports. Pure.

Theory: they judge a connection by its source, before anybody translates its destination. So they hold for the mappings
of the node, of CNI plugins and of container engines alike, and also where a provider or a router translates a public
address to a private one.

Source: nft(8).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable

from daemon.node.network.plan import Bridge, Mapping
from plugins.private_ranges import PRIVATE_RANGES

_NEARBY = (*PRIVATE_RANGES, "169.254.0.0/16", "fe80::/10")


def table_name(bridge: Bridge) -> str:
    return f"{bridge.name}-ports"


def stranger_rules(bridge: Bridge, ports: Collection[Mapping], nodes: Collection[str]) -> str:
    """For `nft -f`, which replaces the rules in one step. Without ports, it removes them.

    `nodes`: the public addresses of the cluster's nodes.
    """
    table = f"inet {table_name(bridge)}"
    lines = [f"add table {table}", f"delete table {table}"]
    if ports:
        rules = ["ct state established,related accept", f'iifname {{ "lo", "{bridge.name}" }} accept']
        for ip in ("ip", "ip6"):
            admitted = (source for source in (*_NEARBY, *nodes) if _family(source) == ip)
            rules.append(f"{ip} saddr {_set(admitted)} accept")
        rules += _drops(ports)
        lines.append(f"add table {table}")
        # after connections are tracked, and before they are translated
        lines.append(f"add chain {table} guard {{ type filter hook prerouting priority -150; }}")
        lines += [f"add rule {table} guard {rule}" for rule in rules]
    return "\n".join(lines) + "\n"


def _drops(ports: Iterable[Mapping]) -> list[str]:
    """Another program may have the same number at another address, so only the mapped addresses count."""
    keys_by_match: dict[str, list[str]] = defaultdict(list)
    for port in ports:
        if port.host_ip:
            match, address = f"{_family(port.host_ip)} daddr . ", f"{port.host_ip} . "
        else:
            match, address = "fib daddr type local ", ""
        keys_by_match[match] += [f"{address}{protocol} . {port.port}" for protocol in port.protocols]
    return [
        f"{match}meta l4proto . th dport {_set(keys)} drop" for match, keys in sorted(keys_by_match.items())
    ]


def _family(address: str) -> str:
    return "ip6" if ":" in address else "ip"


def _set(items: Iterable[str]) -> str:
    return f"{{ {', '.join(sorted(set(items)))} }}"
