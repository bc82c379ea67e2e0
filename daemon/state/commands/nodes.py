"""Commands about nodes. Pure."""

from daemon.model.enums import Eligibility, NodeStatus
from daemon.model.node import DrainStrategy, Node, NodeEvent, NodeQuarantine, RemovedNode
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.commands.base import Command


class NodeRegister(Command, frozen=True, kw_only=True):
    """Create or refresh a node. Keeps the stored status (if known), eligibility and drain."""

    node: Node
    evaluations: tuple[Evaluation, ...] = ()


class NodeStatusUpdate(Command, frozen=True, kw_only=True):
    """Change the status of nodes, e.g. after missed heartbeats. `held`: those whose work is replaced later."""

    node_ids: tuple[str, ...]
    status: NodeStatus
    description: str = ""
    event: NodeEvent | None = None
    evaluations: tuple[Evaluation, ...] = ()
    held: tuple[str, ...] = ()


class NodeRestart(Command, frozen=True, kw_only=True):
    """The agent of a node is restarting, until it registers again. `grace_ns`: how long it may be silent from now on.
    `is_absent`: its heartbeats are overdue."""

    node_id: str
    grace_ns: int = 0
    is_absent: bool = False
    evaluations: tuple[Evaluation, ...] = ()


class NodesRelease(Command, frozen=True, kw_only=True):
    """The work of these lost nodes was held, and is replaced from now on."""

    node_ids: tuple[str, ...]
    evaluations: tuple[Evaluation, ...] = ()


class NodePurge(Command, frozen=True, kw_only=True):
    """Remove a node, whatever it runs."""

    node_id: str
    evaluations: tuple[Evaluation, ...] = ()
    #: with this, its key is revoked, and it cannot register again.
    removed: RemovedNode | None = None


class NodeEligibility(Command, frozen=True, kw_only=True):
    """Allow or forbid new work on a node."""

    node_id: str
    eligibility: Eligibility
    evaluations: tuple[Evaluation, ...] = ()


class NodesQuarantine(Command, frozen=True, kw_only=True):
    """The leader's marks on nodes: node id -> its quarantine; None ends it."""

    marks: dict[str, NodeQuarantine | None]
    evaluations: tuple[Evaluation, ...] = ()


class NodeDrain(Command, frozen=True, kw_only=True):
    """Begin, change or (None) end the drain of a node, by an operator. Its deadline counts from this entry on.

    `mark_eligible` matters only at the end; without it, the node stays ineligible. `staying`: allocations that the
    drain had marked to move, and that may stay now.
    """

    node_id: str
    drain: DrainStrategy | None = None
    mark_eligible: bool = False
    meta: dict[str, str] = {}
    evaluations: tuple[Evaluation, ...] = ()
    staying: tuple[str, ...] = ()


class DrainsComplete(Command, frozen=True, kw_only=True):
    """End drains that are done. `drains`: node id -> start of the drain; another drain of the node does not end.

    `evaluations`: for jobs that still have work on these nodes, which no longer waits for room.
    """

    drains: dict[str, int]
    evaluations: tuple[Evaluation, ...] = ()
