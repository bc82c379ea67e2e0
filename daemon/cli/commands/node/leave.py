"""`encamp node leave`: what a machine does with its work before it shuts down, and when it is back."""

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from daemon.api.agent import AGENT_SUSPEND
from daemon.api.nodes import NODE_DRAIN, NODE_GET, DrainSpec, NodeResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, option
from daemon.cli.outage import OUTAGE, insist
from daemon.cli.terminal.text import many
from daemon.model.base import NS_PER_S
from daemon.model.enums import Eligibility, NodeStatus
from daemon.model.errors import (
    EncampError,
    NotFound,
    PermissionDenied,
    Unavailable,
)
from daemon.model.node import BY_HAND_MARK, LEAVE_MARK, PATCH_MARK, Node
from daemon.node.system_state import system_state

#: after the deadline, tasks still have their kill timeouts.
STOPPING_S = 60.0
#: an agent that has just started needs a moment until the servers know its node.
RETURN_S = 60.0
POLL_S = 0.5
#: how long the servers may be without a leader before the node stops its tasks by itself.
NO_LEADER_S = 15.0


@command("leave", example="encamp node leave -deadline 2m\nencamp node leave -undo")
@duration_option(
    "-deadline", "Time after which the remaining allocations are stopped. Default: 2m.", default_s=120.0
)
@option("-undo", is_flag=True, help="Make the node eligible again after the machine has started.")
@with_session
def leave(session: Session, deadline_s: float, undo: bool) -> int:
    """Drain the node of this machine and wait until its tasks have stopped.

    Services move to other nodes step by step, with the disks that migrate. What is left at the deadline is stopped in
    order. If there is no other node, everything is stopped at once. systemd calls this command before the machine shuts
    down, and with -undo after it has started; -undo changes nothing if the node was drained in another way. If the
    servers have no leader, the node stops its tasks by itself, until -undo or the next start of its agent.
    """
    node_id = session.own_node_id()
    if not node_id:
        session.console.line("This agent is not a node: there is nothing to drain")
        return 0
    if undo:
        return _return(session, node_id)
    try:
        code = _drain(session, node_id, deadline_s)
        if code == 0 or system_state() != "stopping":
            return code
    except OUTAGE as error:
        session.console.warn(f"The node cannot be drained, so it stops its tasks by itself: {error}")
    while not (progress := session.call(AGENT_SUSPEND)).is_over:
        time.sleep(POLL_S)
    if progress.running:
        session.console.warn(f"{many(progress.running, 'allocation')} did not stop in time")
        return 1
    session.console.line(
        "Nothing runs on this node until `encamp node leave -undo`, or until its agent restarts"
    )
    return 0


def _insist[T](ask: Callable[[], T]) -> T:
    """Repeat a request for as long as an election may take."""
    return insist(ask, NO_LEADER_S, POLL_S)


def _drain(session: Session, node_id: str, deadline_s: float) -> int:
    get = partial(_get, session, node_id)
    node = _insist(get).node
    taking = node.drain_strategy is None and node.scheduling_eligibility == Eligibility.ELIGIBLE
    # what its data keeps here must start after the boot, even if the user's `cluster patch` has ended by then
    taking |= _was_marked(node, PATCH_MARK)
    length_s = deadline_s if _insist(partial(_has_others, session, node_id)) else -1.0
    spec = DrainSpec(deadline_ns=int(length_s * NS_PER_S))
    meta = drain_meta(took_work=taking, machine=system_state())
    _insist(lambda: session.call(NODE_DRAIN, node_id=node_id, drain_spec=spec, meta=meta))
    until_s = time.monotonic() + max(length_s, 0.0) + STOPPING_S
    while (found := _insist(get)).allocations or found.node.drain_strategy is not None:
        if time.monotonic() > until_s:
            session.console.warn(
                f"The drain has not finished in time: {many(found.allocations, 'allocation')} still running"
            )
            return 1
        time.sleep(POLL_S)
    session.console.line("Nothing runs on this node any more")
    return 0


def drain_meta(*, took_work: bool, machine: str) -> dict[str, str]:
    """`machine`: its state by systemd. Stopping the unit on a machine that stays up is how a node is retired."""
    meta = {LEAVE_MARK: str(took_work).lower(), "message": "the machine shuts down"}
    if machine in ("running", "degraded"):
        meta[BY_HAND_MARK] = "true"
    return meta


def _return(session: Session, node_id: str) -> int:
    # a remote agent refuses it
    with suppress(EncampError):
        if session.call(AGENT_SUSPEND, undo=True).was_suspended:
            session.console.line("The tasks of this node start again")
    node = insist(partial(_get, session, node_id), RETURN_S, POLL_S, errors=(NotFound, Unavailable)).node
    if not _was_marked(node, LEAVE_MARK):
        session.console.line("The node was not drained by `node leave`: nothing to undo")
        return 0
    session.call(
        NODE_DRAIN, node_id=node_id, drain_spec=None, mark_eligible=True, meta={LEAVE_MARK: "returned"}
    )
    session.console.line("The node is eligible again")
    return 0


def _was_marked(node: Node, mark: str) -> bool:
    """Whether the last drain was of this kind, of a node that took new work before, and no operator has acted since."""
    drain = node.last_drain
    if drain is None or drain.meta.get(mark) != "true":
        return False
    return not node.was_eligibility_set_after(drain.updated_at_ns)


def _get(session: Session, node_id: str) -> NodeResponse:
    return session.call(NODE_GET, id=node_id)


def _has_others(session: Session, node_id: str) -> bool:
    """Whether another node takes work. Where the agent may not ask, there probably is one."""
    try:
        nodes = session.nodes()
    except PermissionDenied:
        return True
    return any(
        node.id != node_id
        and node.status == NodeStatus.READY
        and node.scheduling_eligibility == Eligibility.ELIGIBLE
        for node in nodes
    )
