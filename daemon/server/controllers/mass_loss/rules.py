"""Decides when the work of lost nodes is replaced: at once, or later because many nodes vanished together. Pure.

Theory: everything is decided from the state, so that a new leader continues where the last one was. Within a minute the
work of a limited number of nodes is replaced: a share of the nodes that there were before the loss, and always FEW. So
single failures never wait. The nodes beyond that are held, the longest lost first. Their releases are spread evenly
over time, at the same number a minute. So the rest of the cluster is never flooded, and most nodes behind a switch that
restarts are back before their release. Then they keep their work.

The evaluations themselves do not wait. One evaluation covers all lost nodes of its job, so the first one that runs
would replace everything. Instead the scheduler sees which nodes are held.

Not here: marking nodes as lost (heartbeats/controller.py); the releases, and what operators are told
(mass_loss/controller.py).
"""

from collections.abc import Iterable
from dataclasses import dataclass

from daemon.model.base import NS_PER_S
from daemon.model.node import Node

MINUTE_NS = 60 * NS_PER_S
#: the work of so many nodes is replaced within a minute, however few nodes there are.
FEW = 3
#: longest time between two releases for which missed releases are made up; nobody gets a burst because nothing happened
#: before.
LATE_NS = 2 * NS_PER_S


@dataclass(frozen=True)
class Losses:
    """The lost nodes of the region."""

    #: number of nodes before the loss, and how many of them are lost.
    nodes: int
    gone: int
    #: when the work of nodes began to be replaced, in the last minute, in order.
    released: tuple[int, ...]
    #: ids of the nodes whose work waits, the longest lost first.
    held: tuple[str, ...]


def losses(nodes: Iterable[Node], now_ns: int) -> Losses:
    """Find out what is lost. Nodes that were lost long before the others do not count as nodes of the region."""
    up = 0
    lost = list[Node]()
    for node in nodes:
        if node.lost:
            lost.append(node)
        else:
            up += 1
    held = sorted((node for node in lost if node.held), key=lambda node: (node.status_updated_at_ns, node.id))
    began_ns = held[0].status_updated_at_ns if held else now_ns
    since_ns = began_ns - MINUTE_NS
    gone = sum(node.status_updated_at_ns > since_ns for node in lost)
    released = sorted(node.released_at_ns for node in lost if node.released_at_ns > now_ns - MINUTE_NS)
    return Losses(up + gone, gone, tuple(released), tuple(node.id for node in held))


def per_minute(nodes: int, share_percent: int) -> int:
    """The number of nodes, out of so many, whose work is replaced within a minute."""
    return max(FEW, nodes * share_percent // 100)


def headroom(loss: Losses, share_percent: int) -> int:
    """How many more nodes may vanish now and have their work replaced at once. Nobody overtakes those that wait."""
    return 0 if loss.held else max(0, per_minute(loss.nodes, share_percent) - len(loss.released))


def release_times(loss: Losses, share_percent: int, now_ns: int) -> dict[str, int]:
    """Held node -> when its work is replaced, if no node comes back before; times up to `now_ns` are due."""
    if not share_percent:
        return dict.fromkeys(loss.held, now_ns)
    most = per_minute(loss.nodes, share_percent)
    times = list(loss.released)
    for _ in loss.held:
        evenly_spaced_ns = times[-1] + MINUTE_NS // most if times else 0
        due_ns = max(evenly_spaced_ns, now_ns - LATE_NS)
        if len(times) >= most:
            # no minute may have more than `most` releases
            due_ns = max(due_ns, times[-most] + MINUTE_NS)
        times.append(due_ns)
    return dict(zip(loss.held, times[len(loss.released) :], strict=True))
