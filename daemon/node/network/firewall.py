"""The rules that let the packets of allocations through the machine's iptables firewall. Pure.

Theory: Docker and firewalls drop what no rule accepts, by a chain's policy or by a last rule, and a rule of another
table cannot accept it there. The first rule that matches wins. So the rules for the bridge go directly before the first
one that drops everything, or at the end. Rules of the operator about certain addresses, interfaces or ports stay in
front of them.

Source: iptables(8), iptables-restore(8).
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from ipaddress import ip_network

from daemon.node.network.plan import Bridge

IPTABLES_INPUT = "INPUT"
_COMMENT = re.compile(r' -m comment --comment ("(?:[^"\\]|\\.)*"|\S+)')
#: a rule for all packets, or for all new connections, and its target.
_FOR_ALL = re.compile(r"-A \S+(?: -m (?:conntrack --ctstate|state --state) \S*NEW\S*)? -[jg] (\S+)")
_BY_ORIGIN = re.compile(r"-A \S+(?: -s ([\d.]+/\d+))?(?: -i (\S+))? -j (ACCEPT|DROP|REJECT)\b.*")
_TARGET = re.compile(r" -[jg] (\S+)")
_INTERFACE = re.compile(r"(?<!!) -[io] (\S+)")
_ENGINE_BRIDGE = re.compile(r"(docker|podman|cni-podman|virbr)\d+|br-[0-9a-f]{12}")
#: conditions that no new TCP connection meets.
_NOT_FOR_NEW_CONNECTIONS = re.compile(r"(?<!!) (-p icmp\b|--(ct)?state (RELATED|ESTABLISHED|INVALID|,)+ )")
#: chains that jump to each other.
_DEPTH_MAX = 16


def forwarding(bridge: Bridge, listed: str) -> str:
    """What `iptables-restore` must do so that the node takes the packets of allocations; "": nothing.

    `listed`: the output of `iptables -S`.
    """
    return with_rules(_accepted(bridge), listed)


def with_rules(accepted: Sequence[tuple[str, str]], listed: str) -> str:
    """Like `forwarding`, for any rules. Each has its chain, and is written as iptables lists it."""
    chains = _chains(listed)
    lines = []
    for chain, rule in accepted:
        rules, ours = chains[chain], f"-A {chain} {rule}"
        end = next((at for at, each in enumerate(rules) if _drops_all(each, chains)), len(rules))
        if ours in rules[:end] or (end == len(rules) and f"-P {chain} DROP" not in listed):
            continue
        if ours in rules:
            rules.remove(ours)
            lines.append(f"-D {chain} {rule}")
        lines.append(ours if end == len(rules) else f"-I {chain} {end + 1} {rule}")
        rules.insert(end, ours)
    return _script(lines)


def no_forwarding(bridge: Bridge, listed: str) -> str:
    """What `iptables-restore` must do to remove these rules again; "": nothing."""
    return without_rules(_accepted(bridge), listed)


def without_rules(accepted: Sequence[tuple[str, str]], listed: str) -> str:
    return _script([f"-D {chain} {rule}" for chain, rule in accepted if f"-A {chain} {rule}" in listed])


def denies_bridge(bridge: Bridge, listed: str) -> bool:
    """Whether a rule of the operator drops all that allocations send to the node, before any accepts it."""
    chains = _chains(listed)
    for rule in (*chains["ufw-user-input"], *chains["INPUT"]):
        found = _BY_ORIGIN.fullmatch(_COMMENT.sub("", rule))
        if found is None or not (found[1] or found[2]) or found[2] not in (None, bridge.name):
            continue
        if ip_network(found[1] or bridge.subnet, strict=False).overlaps(bridge.network):
            return found[3] != "ACCEPT"
    return False


def never_forwards(device: str, own_bridge: str, listed: str) -> bool:
    """Whether FORWARD is sure to drop all new TCP connections between an engine's bridge and other machines."""
    chains = _chains(listed)

    def is_another_bridge(name: str) -> bool:
        return name != device and (name == own_bridge or _ENGINE_BRIDGE.fullmatch(name) is not None)

    def may_accept(rule: str, depth: int = 0) -> bool:
        rule = _COMMENT.sub("", rule)
        target = _TARGET.search(rule)
        if target is None or _NOT_FOR_NEW_CONNECTIONS.search(rule):
            return False
        if any(map(is_another_bridge, _INTERFACE.findall(rule))):
            return False
        if target[1] in ("ACCEPT", "QUEUE", "NFQUEUE") or depth > _DEPTH_MAX:
            return True
        return any(may_accept(inner, depth + 1) for inner in chains.get(target[1], ()))

    for rule in chains["FORWARD"]:
        if may_accept(rule):
            return False
        if _drops_all(rule, chains):
            return True
    return "-P FORWARD DROP" in listed


def _chains(listed: str) -> dict[str, list[str]]:
    found = defaultdict(list)
    for line in listed.splitlines():
        if line.startswith("-A "):
            found[line.split()[1]].append(line)
    return found


def _drops_all(rule: str, chains: Mapping[str, Sequence[str]], depth: int = 0) -> bool:
    """Whether no new connection gets past this rule, which may jump to another chain."""
    found = _FOR_ALL.match(_COMMENT.sub("", rule))
    if found is None or depth > _DEPTH_MAX:
        return False
    for inner in chains.get(found[1], ()):
        if inner.endswith(" -j RETURN"):
            return False
        if _drops_all(inner, chains, depth + 1):
            return True
    return found[1] in ("DROP", "REJECT")


def _script(lines: list[str]) -> str:
    return "\n".join(["*filter", *lines, "COMMIT\n"]) if lines else ""


def _accepted(bridge: Bridge) -> tuple[tuple[str, str], ...]:
    """The rules with their chains, exactly as iptables lists them."""
    return (
        ("FORWARD", f"-i {bridge.name} -j ACCEPT"),
        ("FORWARD", f"-o {bridge.name} -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT"),
        ("INPUT", f"-i {bridge.name} -m conntrack --ctstate DNAT --ctorigdstport 53 -j ACCEPT"),
    )
