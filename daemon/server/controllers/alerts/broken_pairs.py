"""Finds the one alert under which the broken pairs of the private network are reported. Pure.

Theory: both ends report a broken pair, and neither knows whose fault it is. A node with a closed firewall lacks more
peers than each of those does, so a node follows the peer that lacks the most. Names break ties, so there is no cycle.
"""

from collections.abc import Mapping

from daemon.model.node import PRIVATE_NETWORK_BLOCKED, Node
from daemon.state.state import State


def network_alert_id(node: Node) -> str:
    return f"node/{node.name}/network"


def deepest_causes(state: State, node_ids: set[str], down_ids: Mapping[str, str]) -> dict[str, str]:
    """For each of these nodes whose private network is blocked: the id of the alert that explains it, maybe its own.

    `down_ids`: by node, the id of the alert that it is lost.
    """
    nodes = filter(None, map(state.node, node_ids))
    blocked = {
        node.id: node for node in nodes if PRIVATE_NETWORK_BLOCKED in node.attributes and not node.lost
    }
    lacked = {
        node.id: [peer_id for peer_id in node.unreachable_peers if peer_id not in down_ids]
        for node in blocked.values()
    }

    def rank(node: Node) -> tuple[bool, int, str, str]:
        knows_own_fault = not node.unreachable_peers
        return knows_own_fault, len(lacked[node.id]), node.name, node.id

    ranks = {node.id: rank(node) for node in blocked.values()}
    causes: dict[str, str] = {}
    for node_id in sorted(ranks, key=ranks.__getitem__, reverse=True):
        node = blocked[node_id]
        # only the nodes of a higher rank have their causes yet
        higher = [peer_id for peer_id in lacked[node_id] if peer_id in causes]
        if not node.is_network_problem_private:
            causes[node_id] = network_alert_id(node)
        elif higher:
            causes[node_id] = causes[max(higher, key=ranks.__getitem__)]
        elif node.unreachable_peers and not lacked[node_id]:
            causes[node_id] = down_ids[node.unreachable_peers[0]]
        else:
            causes[node_id] = network_alert_id(node)
    return causes
