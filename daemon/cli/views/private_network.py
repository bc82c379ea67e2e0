"""Reports about the private network. They fit 80 columns, and stay short with many nodes. Pure."""

import shlex
import textwrap
from collections import Counter
from collections.abc import Sequence
from statistics import median

from daemon.api.private_network import NetworkNodeStatus, NetworkStatusResponse
from daemon.cli.terminal.text import Cell, Report, Styled, clean, many, pairs, section, table
from daemon.health.private_network import Pair, by_node
from daemon.model.networking.private_network import PairState
from daemon.model.wording import some_names

OFF = "The private network is off; `encamp cluster network enable` turns it on."
_WIDTH = 80
#: the table of all pairs is shown for up to ten nodes.
_PAIRS_MAX = 45
_EXPLAINED_MAX = 10
_STATES: dict[PairState | None, Styled] = {
    PairState.CONNECTED: Styled("connected", "green"),
    PairState.CONNECTING: Styled("connecting", "yellow"),
    PairState.BROKEN: Styled("broken", "red"),
    None: Styled("unknown", "yellow"),
}


def firewall_lines(port: int) -> Report:
    return [
        f"Every node must accept UDP on port {port} from the others. Without a member's key,",
        "nobody gets a response there. On each node that has a firewall, run its lines:",
        "",
        f"  ufw:        ufw allow {port}/udp",
        f"  firewalld:  firewall-cmd --add-port={port}/udp",
        f"              firewall-cmd --permanent --add-port={port}/udp",
        f"  nftables:   nft insert rule inet filter input udp dport {port} accept",
        f"  iptables:   iptables -I INPUT -p udp --dport {port} -j ACCEPT",
        "",
        "Add the last two to the file of your rules as well. In a cloud, also open the",
        "port in the provider's firewall or security group.",
    ]


def network(response: NetworkStatusResponse, all_pairs: Sequence[Pair]) -> Report:
    """The whole network. What needs attention comes last."""
    facts = [("Subnet", response.subnet), ("Port", f"{response.port}/udp"), *_summary(all_pairs)]
    report = pairs(facts) + section("Nodes", _nodes(response.nodes, all_pairs))
    if len(all_pairs) > _PAIRS_MAX:
        report += ["", "`encamp cluster network status NODE` shows the pairs of one node."]
    elif all_pairs:
        rows = ([pair.first.name, pair.second.name, *_measured(pair)] for pair in all_pairs)
        report += section("Pairs", table(["Node", "Peer", "State", "Delay", "MTU", "In Use"], rows))
    return report + problems(response.nodes, all_pairs)


def one_node(node: NetworkNodeStatus, own_pairs: Sequence[Pair]) -> Report:
    facts = [
        ("Name", node.name),
        ("Subnet", node.subnet),
        ("WireGuard", node.implementation),
        ("Endpoints", ", ".join(node.endpoints)),
        ("Behind NAT", _yes_or_no(node.is_behind_nat)),
        ("Allocations", str(node.allocations)),
        *_summary(own_pairs),
    ]
    endpoints = {report.peer_id: report.endpoint for report in node.pairs}
    rows = []
    for pair in own_pairs:
        peer = pair.other(node.node_id)
        rows.append([peer.name, *_measured(pair), endpoints.get(peer.node_id) or "-"])
    listed = table(["Peer", "State", "Delay", "MTU", "In Use", "Endpoint"], rows) if rows else []
    return pairs(facts) + section("Pairs", listed) + problems([node], own_pairs)


def problems(nodes: Sequence[NetworkNodeStatus], all_pairs: Sequence[Pair]) -> Report:
    """The nodes that take no part and the pairs that are not connected, with the remedies."""
    broken = [pair for pair in all_pairs if pair.state is PairState.BROKEN]
    connecting = [pair for pair in all_pairs if pair.state is PairState.CONNECTING]
    return [
        *section("Nodes with a problem", _node_problems(nodes)),
        *section("Pairs that are still connecting", _explained(connecting)),
        *section("Broken pairs", _explained(broken)),
    ]


def node_reasons(reasons: Sequence[tuple[str, str]]) -> Report:
    """Names of nodes, each with a clause. Nodes with the same clause share a paragraph."""
    names: dict[str, list[str]] = {}
    for name, reason in reasons:
        names.setdefault(reason, []).append(name)
    report: Report = []
    for reason in list(names)[:_EXPLAINED_MAX]:
        report += _wrapped(f"{some_names(names[reason])}: {reason}")
    if others := [name for reason in list(names)[_EXPLAINED_MAX:] for name in names[reason]]:
        report += _wrapped(f"For {some_names(others)}, see `encamp cluster network status NODE`.")
    return report


def _node_problems(nodes: Sequence[NetworkNodeStatus]) -> Report:
    concerned = (node for node in nodes if node.problem or not node.subnet)
    return node_reasons([(node.name, node.problem or "it has not joined yet") for node in concerned])


def _summary(all_pairs: Sequence[Pair]) -> list[tuple[str, str]]:
    if not all_pairs:
        return [("Pairs", "none")]
    counts = Counter(pair.state for pair in all_pairs)
    states = (f"{counts[state]:,} {word.text}" for state, word in _STATES.items() if counts[state])
    facts = [("Pairs", ", ".join(states))]
    measured = [pair for pair in all_pairs if pair.state is PairState.CONNECTED and pair.mtu]
    if len(all_pairs) > _PAIRS_MAX and measured:
        delays = [pair.delay_ns for pair in measured]
        facts.append(("Delay", f"median {_delay(median(delays))}, longest {_delay(max(delays))}"))
        facts.append(("Smallest MTU", str(min(pair.mtu for pair in measured))))
    return facts


def _nodes(nodes: Sequence[NetworkNodeStatus], all_pairs: Sequence[Pair]) -> Report:
    total: Counter[str] = Counter()
    connected: Counter[str] = Counter()
    for pair in all_pairs:
        ends = pair.first.node_id, pair.second.node_id
        total.update(ends)
        if pair.state is PairState.CONNECTED:
            connected.update(ends)
    rows = (
        [
            node.name,
            node.subnet or "-",
            node.implementation or "-",
            _yes_or_no(node.is_behind_nat),
            str(node.allocations),
            _connections(node, connected[node.node_id], total[node.node_id]),
        ]
        for node in nodes
    )
    return table(["Node", "Subnet", "WireGuard", "NAT", "Allocs", "Connected"], rows)


def _connections(node: NetworkNodeStatus, connected: int, total: int) -> Cell:
    if node.is_down:
        return Styled("down", "red")
    if not node.subnet:
        return Styled("no member", "yellow")
    return Styled(f"{connected} of {total}", "green" if connected == total else "yellow")


def _measured(pair: Pair) -> list[Cell]:
    """The cells State, Delay, MTU and In Use."""
    figures = ["-", "-"]
    if pair.state is PairState.CONNECTED:
        figures = [_delay(pair.delay_ns), str(pair.mtu or "-")]
    return [_STATES[pair.state], *figures, _yes_or_no(pair.carries_work)]


def _explained(unconnected: Sequence[Pair]) -> Report:
    """Each pair with its remedies; if there are many, each node with the remedies for one of its pairs."""
    report: Report = []
    if len(unconnected) <= _EXPLAINED_MAX:
        for pair in unconnected:
            report += _wrapped(f"{pair.first.name} and {pair.second.name}") + _remedies(pair)
        return report
    groups = list(by_node(unconnected))
    for node, own in groups[:_EXPLAINED_MAX]:
        peers = some_names([pair.other(node.node_id).name for pair in own])
        report += _wrapped(f"{node.name} with {peers}") + _remedies(own[0])
    if rest := groups[_EXPLAINED_MAX:]:
        count = many(sum(len(own) for _, own in rest), "more pair")
        report += _wrapped(f"{count}; see `encamp cluster network status {shlex.quote(rest[0][0].name)}`")
    return report


def _remedies(pair: Pair) -> Report:
    return [line for remedy in pair.remedies for line in _wrapped(remedy, indent="  ")]


def _wrapped(text: str, indent: str = "") -> Report:
    """A command in backquotes stays on one line, so that it can be copied."""
    parts = clean(text).split("`")
    parts[1::2] = [part.replace(" ", "\0") for part in parts[1::2]]
    lines = textwrap.wrap(
        "`".join(parts),
        _WIDTH,
        initial_indent=indent,
        subsequent_indent=indent or "  ",
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line.replace("\0", " ") for line in lines]


def _delay(delay_ns: float) -> str:
    return f"{delay_ns / 1e6:.1f} ms"


def _yes_or_no(value: bool) -> str:
    return "yes" if value else "no"
