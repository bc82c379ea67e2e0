"""Decides the status of a silent node (down or disconnected) and of a returning one (ready or initializing). Pure.

Theory: a silent node is `disconnected` as long as the servers wait for one of its allocations, because the allocation's
group says for how long; otherwise it is `down`. It is checked again after each further silence, so it becomes down when
the servers wait for nothing any more. When a disconnected node is back, it is `initializing` until it has reported on
all its unknown allocations. Only then can it get new work.

A node whose agent has announced a restart stays ready while it is silent, until the time for the restart is over.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, NodeStatus
from daemon.model.node import Node
from daemon.rpc.timeouts import START_MAX_S
from daemon.scheduler.reconcile.classify import lost_after_ns
from daemon.state.state import State


def status_of_silent(state: State, node: Node, now_ns: int) -> NodeStatus:
    """Down or disconnected, for a node that has been silent for too long."""
    if node.status in (NodeStatus.READY, NodeStatus.DISCONNECTED) and any(
        _waited_for(state, alloc, now_ns) for alloc in state.allocs_by_node(node.id)
    ):
        return NodeStatus.DISCONNECTED
    return NodeStatus.DOWN


def is_excused(node: Node, now_ns: int) -> bool:
    """True while a silent node has time left for the restart of its agent."""
    return node.restart is not None and now_ns < node.restart.due_ns


def is_starting_too_long(node: Node, now_ns: int) -> bool:
    """True when the heartbeats of a starting agent count no longer: it hangs, or crashes in each start."""
    restart = node.restart
    return restart is not None and now_ns > max(restart.since_ns, restart.due_ns) + START_MAX_S * NS_PER_S


def status_of_returning(node: Node, allocs: Iterable[Allocation]) -> NodeStatus:
    """Ready or initializing, for a node that is back."""
    if node.status == NodeStatus.DISCONNECTED:
        return NodeStatus.INITIALIZING
    if node.status == NodeStatus.INITIALIZING and any(_unheard(alloc) for alloc in allocs):
        return NodeStatus.INITIALIZING
    return NodeStatus.READY


def _unheard(alloc: Allocation) -> bool:
    return alloc.client_status == ClientStatus.UNKNOWN and not alloc.server_terminal


def _waited_for(state: State, alloc: Allocation, now_ns: int) -> bool:
    """Whether its group's `disconnect` block still keeps the allocation from counting as lost."""
    if alloc.terminal:
        return False
    group = state.volumes.group_of(alloc)
    wait_ns = lost_after_ns(group.disconnect) if group is not None else 0
    if wait_ns <= 0:
        return False
    if alloc.client_status == ClientStatus.UNKNOWN:
        return now_ns - alloc.away_since_ns < wait_ns
    return alloc.client_status == ClientStatus.RUNNING
