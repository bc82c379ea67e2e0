"""The packet rules inside the allocations of a rehearsal's copy, for `nft -f`. Pure.

Theory: the rules are in the allocation's own namespace, where no reload of the node's firewall removes them, and its
tasks lack the capabilities to change or bypass them. They admit only the copy's other allocations, and the node's name
server. Packets are rejected and not dropped, so that a program which tries to send mail fails at once, and goes on.

Source: nft(8).
"""

from collections.abc import Iterable

from daemon.node.network.plan import PROTOCOLS, Lease

_TABLE = "inet encamp-seal"


def seal_rules(lease: Lease, leases: Iterable[Lease], *, has_name_server: bool) -> str:
    """Replaces them in one step. Aliases have only IPv4 addresses, so IPv6 stays closed."""
    peers = [other.address for other in leases if other.membership.seal == lease.membership.seal]
    addresses = f"{{ {', '.join(sorted({lease.address, *peers}))} }}"
    outgoing = ['oifname "lo" accept', f"ip daddr {addresses} accept"]
    incoming = ['iifname "lo" accept', f"ip saddr {addresses} accept"]
    if has_name_server:
        gateway = lease.bridge.gateway
        outgoing += [f"ip daddr {gateway} {protocol} dport 53 accept" for protocol in PROTOCOLS]
        incoming.append(f"ip saddr {gateway} ct state established,related accept")
    outgoing += ["meta l4proto tcp reject with tcp reset", "reject"]
    lines = [f"add table {_TABLE}", f"delete table {_TABLE}", f"add table {_TABLE}"]
    for hook, rules in (("output", outgoing), ("input", incoming), ("forward", [])):
        lines.append(f"add chain {_TABLE} {hook} {{ type filter hook {hook} priority 0; policy drop; }}")
        lines += [f"add rule {_TABLE} {hook} {rule}" for rule in rules]
    return "\n".join(lines) + "\n"
