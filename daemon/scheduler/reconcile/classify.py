"""Sorts a group's allocations into the reconciler's sets. The first rule that applies decides. Pure.

Theory: a node is fine (or draining), disconnected, or lost (down or deregistered). If the group has a `lost_after`, an
allocation that runs on a disconnected node becomes unknown, and the scheduler waits for it; without `replace`, also on
a node that is down. When that time is over, or without `lost_after`, the allocation is lost. An unknown allocation
whose node is back is `reconnecting`, whatever has happened to it meanwhile. An allocation that has ended stays
`untainted`: the reschedule rules decide whether it is replaced.

If many nodes vanished together, some of them are `held` for a while: their allocations stay until the servers release
the node, or until it is back. The same goes for a node whose agent is restarting, except in groups with a `disconnect`
block, which says itself how long to wait.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.policies import DisconnectStrategy
from daemon.model.runs.completion import did_its_work
from daemon.model.scheduling.plan import NodeView

_LOST = frozenset({NodeStatus.DOWN, NodeStatus.DISCONNECTED})


class Fate(Enum):
    """What happens to an allocation that the servers want."""

    #: it stays as it is, or has ended.
    UNTAINTED = auto()
    MIGRATE = auto()
    LOST = auto()
    #: runs on a silent node: to be marked unknown.
    DISCONNECTING = auto()
    #: was unknown, and its node is back.
    RECONNECTING = auto()
    #: runs on a lost node whose work is replaced later.
    HELD = auto()


@dataclass
class Sets:
    """The sets of one group."""

    untainted: list[Allocation] = field(default_factory=list)
    migrate: list[Allocation] = field(default_factory=list)
    lost: list[Allocation] = field(default_factory=list)
    ignored: list[Allocation] = field(default_factory=list)
    #: run on a silent node: to be marked unknown.
    disconnecting: list[Allocation] = field(default_factory=list)
    #: were unknown, and their node is back.
    reconnecting: list[Allocation] = field(default_factory=list)


def node_lost(node: NodeView | None) -> bool:
    """True when the servers hear nothing of the allocations on the node."""
    return node is None or node.status in _LOST


def lost_after_ns(disconnect: DisconnectStrategy | None) -> int:
    """How long the scheduler waits for allocations on silent nodes; 0: not at all."""
    return disconnect.lost_after_ns if disconnect is not None else 0


def fate(
    alloc: Allocation,
    node: NodeView | None,
    disconnect: DisconnectStrategy | None,
    now_ns: int,
    eval_id: str = "",
) -> Fate:
    """Decide what happens to an allocation that the servers want.

    `eval_id`: the current evaluation. It may be the one that marks the end of the allocation's wait.
    """
    was_away, wait_ns = alloc.away_since_ns > 0, lost_after_ns(disconnect)
    if disconnect is not None and node is not None and node.silent:
        node = replace(node, status=NodeStatus.DISCONNECTED)
    out_of_sight = node_lost(node)
    if alloc.client_terminal:
        return Fate.RECONNECTING if was_away and not out_of_sight else Fate.UNTAINTED
    if alloc.client_status == ClientStatus.UNKNOWN:
        is_over = bool(eval_id) and alloc.followup_eval_id == eval_id
        if is_over or now_ns - alloc.away_since_ns >= wait_ns:
            return Fate.LOST
        if out_of_sight:
            kept = node is not None and (node.status == NodeStatus.DISCONNECTED or _unreplaced(disconnect))
            return Fate.UNTAINTED if kept else Fate.LOST
        # the node is back, but has not reported on the allocation yet: its next report will.
        return Fate.UNTAINTED
    if out_of_sight and node is not None and node.held:
        return Fate.HELD
    if out_of_sight:
        waits = alloc.client_status == ClientStatus.RUNNING and wait_ns > 0 and node is not None
        seen = waits and node is not None and node.status == NodeStatus.DISCONNECTED
        return Fate.DISCONNECTING if seen or (waits and _unreplaced(disconnect)) else Fate.LOST
    if alloc.desired_transition.migrate:
        return Fate.MIGRATE
    return Fate.RECONNECTING if was_away else Fate.UNTAINTED


def _unreplaced(disconnect: DisconnectStrategy | None) -> bool:
    return disconnect is not None and not disconnect.replace


def classify(
    allocs: Iterable[Allocation],
    nodes: Mapping[str, NodeView],
    *,
    batch: bool,
    once: bool = False,
    disconnect: DisconnectStrategy | None = None,
    now_ns: int = 0,
    eval_id: str = "",
) -> Sets:
    """Sort the allocations.

    A stopped allocation of a batch job counts as done if it had finished its work, or if a drain forced it to end.
    So does one of a group with `once` that a user has stopped.
    """
    sets = Sets()
    pools = {
        Fate.UNTAINTED: sets.untainted,
        Fate.MIGRATE: sets.migrate,
        Fate.LOST: sets.lost,
        Fate.DISCONNECTING: sets.disconnecting,
        Fate.RECONNECTING: sets.reconnecting,
        Fate.HELD: sets.untainted,
    }
    for alloc in allocs:
        if alloc.server_terminal:
            drained = alloc.desired_transition.migrate_disable_placement
            done = (batch and (drained or did_its_work(alloc))) or (once and drained)
            (sets.untainted if done else sets.ignored).append(alloc)
        elif alloc.client_terminal and alloc.desired_transition.migrate and _canary(alloc):
            sets.migrate.append(alloc)
        else:
            pools[fate(alloc, nodes.get(alloc.node_id), disconnect, now_ns, eval_id)].append(alloc)
    return sets


def stuck_on_lost_nodes(allocs: Iterable[Allocation], nodes: Mapping[str, NodeView]) -> list[Allocation]:
    """Allocations that were told to stop, but whose node is lost and cannot confirm it: they are lost, too."""
    return [
        alloc
        for alloc in allocs
        if alloc.server_terminal and not alloc.client_terminal and node_lost(nodes.get(alloc.node_id))
    ]


def _canary(alloc: Allocation) -> bool:
    return alloc.deployment_status is not None and alloc.deployment_status.canary
