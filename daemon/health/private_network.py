"""Judges the private network by what its nodes say: each pair once, and whether the whole works. Pure."""

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import NamedTuple

from daemon.api.private_network import NetworkNodeStatus
from daemon.model.networking.private_network import PairState, PairStatus


class Pair(NamedTuple):
    """Two running members, and what those of them say that have responded."""

    first: NetworkNodeStatus
    second: NetworkNodeStatus
    reports: tuple[PairStatus, ...]

    @property
    def state(self) -> PairState | None:
        """The worse one of both ends. None: neither could be asked."""
        states = {report.state for report in self.reports}
        if PairState.BROKEN in states:
            return PairState.BROKEN
        if states == {PairState.CONNECTED}:
            return PairState.CONNECTED
        if not states and self.first.problem and self.second.problem:
            return None
        # this includes a node that has not learnt yet that its peer is a member, or is back
        return PairState.CONNECTING

    @property
    def delay_ns(self) -> int:
        return max((report.delay_ns for report in self.reports), default=0)

    @property
    def mtu(self) -> int:
        return min((report.mtu for report in self.reports if report.mtu), default=0)

    @property
    def carries_work(self) -> bool:
        return any(report.carries_work for report in self.reports)

    @property
    def remedies(self) -> list[str]:
        return list(dict.fromkeys(report.remedy for report in self.reports if report.remedy))

    def other(self, node_id: str) -> NetworkNodeStatus:
        return self.second if self.first.node_id == node_id else self.first


def pairs_of(nodes: Sequence[NetworkNodeStatus], node_id: str = "") -> list[Pair]:
    """The pairs of the members that are not down. `node_id`: only those of this node."""
    members = [node for node in nodes if node.subnet and not node.is_down]
    by_peer = {node.node_id: {report.peer_id: report for report in node.pairs} for node in members}
    pairs = []
    for first, second in combinations(members, 2):
        if node_id in ("", first.node_id, second.node_id):
            reports = by_peer[first.node_id].get(second.node_id), by_peer[second.node_id].get(first.node_id)
            pairs.append(Pair(first, second, tuple(filter(None, reports))))
    return pairs


def troubled(nodes: Sequence[NetworkNodeStatus]) -> list[NetworkNodeStatus]:
    """The running nodes that take no part, have a problem, or could not be asked."""
    return [node for node in nodes if not node.is_down and (node.problem or not node.subnet)]


def is_working(nodes: Sequence[NetworkNodeStatus], pairs: Sequence[Pair]) -> bool:
    """A node that is down does not count: it has an alert of its own."""
    return not troubled(nodes) and all(pair.state is PairState.CONNECTED for pair in pairs)


def by_node(pairs: Sequence[Pair]) -> Iterator[tuple[NetworkNodeStatus, list[Pair]]]:
    """Each pair once, under the node that has the most of those that are left."""
    nodes = {node.node_id: node for pair in pairs for node in (pair.first, pair.second)}
    left: dict[str, dict[str, Pair]] = {node_id: {} for node_id in nodes}
    for pair in pairs:
        left[pair.first.node_id][pair.second.node_id] = pair
        left[pair.second.node_id][pair.first.node_id] = pair
    while any(left.values()):
        node_id = max(left, key=lambda candidate: len(left[candidate]))
        own = left.pop(node_id)
        for peer_id in own:
            del left[peer_id][node_id]
        yield nodes[node_id], list(own.values())
