"""Follows a drain live: reads the node and its allocations, prints the lines of `drain_watch`, waits.

Theory: each step compares whole states, so a missed change does no harm. Only the end of the drain ends the wait: a
drain without a deadline is followed for as long as it takes. After the drain, the stopping tasks have STOPPING_S to
end.
"""

import time
from collections.abc import Callable

from daemon.api.node_list import NodeStub
from daemon.api.nodes import NODE_GET
from daemon.cli.connection.session import Session
from daemon.cli.following.drain_watch import DrainWatch
from daemon.cli.following.follow import Follower
from daemon.cli.following.volume_follow import DrainMoves
from daemon.cli.following.watch import Line
from daemon.cli.terminal.text import short, span
from daemon.model.alloc import Allocation
from daemon.model.node import Node

#: seconds for tasks to stop after the drain. They may use their kill timeouts, which the servers do not know here.
STOPPING_S = 600.0


def follow(
    session: Session,
    node: NodeStub,
    *,
    verbose: bool = False,
    while_waiting: Callable[[Node, list[Allocation]], None] | None = None,
) -> int:
    """Follow until the drain is over and all moved allocations have stopped.

    Returns the exit code. 0: complete; 1: cancelled, or something is still stopping.
    """
    follower = Follower(session, "*", verbose=verbose)
    watch = DrainWatch(verbose=verbose, is_replaced=lambda alloc: _is_replaced(session, alloc))
    ended_s: float | None = None
    moves = DrainMoves(session, node.id)
    first: list[Allocation] = []
    while True:
        found = follower.changed(NODE_GET, id=node.id).node
        allocs = session.allocations(node=node.id, namespace="*")
        follower.say(watch.step(found, allocs, time.time_ns()))
        first = first or allocs
        follower.say([Line(each, info=True) for each in moves.news(found)])
        if while_waiting is not None:
            while_waiting(found, allocs)
        if not watch.drained:
            services = (alloc for alloc in allocs if alloc.job_type == "service" and not alloc.terminal)
            follower.report_budget_waits((alloc.namespace, alloc.job_id) for alloc in services)
            continue
        id_ = short(node.id, verbose)
        if not watch.outcome:
            return 1
        if watch.empty:
            if watch.outcome == "complete":
                rest = "" if all(each.client_terminal for each in allocs) else ", except those of system jobs"
                follower.say([Line(f'All allocations on node "{id_}" have stopped{rest}', info=True)])
                moves.conclude(first, allocs)
            return 0 if watch.outcome == "complete" else 1
        ended_s = time.monotonic() if ended_s is None else ended_s
        if time.monotonic() - ended_s > STOPPING_S:
            follower.say(
                [Line(f'Node "{id_}": allocations are still stopping after {span(STOPPING_S)}', info=True)]
            )
            return 1


def _is_replaced(session: Session, alloc: Allocation) -> bool:
    return any(
        each.overlaps == alloc.id and not each.server_terminal
        for each in session.allocations(job=alloc.job_id, namespace=alloc.namespace)
    )
