"""Apply: nodes. Pure.

Theory: a node's epoch is the log index of the last change of its readiness or shape. So it never repeats, not even when
a node is removed and comes back. Plans contain epochs, and a placement that was planned for an older epoch is dropped.
"""

from typing import Any

from msgspec.structs import replace

from daemon.model.enums import Eligibility, NodeEventKind, NodeStatus
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.node import AgentRestart, DrainStrategy, Node, NodeEvent, NodeQuarantine, RemovedNode
from daemon.model.scheduling.node_class import computed_class
from daemon.model.scopes import BUILT_IN_POOLS, NodePool
from daemon.state import since
from daemon.state.apply.addresses import follow_addresses
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.revival import revive
from daemon.state.apply.suspects import withdraw_lost
from daemon.state.commands import NodeEligibility, NodeRegister, NodesQuarantine, NodeStatusUpdate
from daemon.state.commands.nodes import NodePurge, NodeRestart, NodesRelease
from daemon.state.scopes import Scopes

EVENTS_KEPT = 10
_REMOVED_MAX = 1000


@applies(NodeRegister)
def apply_node_register(draft: Draft, command: NodeRegister) -> None:
    """Create or refresh a node; its status (if known), eligibility and drain stay as they are stored."""
    stored = draft.tables.nodes.get(command.node.id)
    pool = command.node.node_pool
    if why := Scopes(draft.tables).node_refusal(command.node.id, pool):
        # the pool or the key has changed since the handler checked them
        draft.changes.result = PermissionDenied(why)
        return
    if pool not in BUILT_IN_POOLS and draft.tables.node_pools.get(pool) is None:
        draft.put(
            draft.tables.node_pools, NodePool(name=pool, create_index=draft.index, modify_index=draft.index)
        )
    # a node cannot change what the servers decide about it.
    node = replace(
        command.node,
        computed_class=computed_class(command.node),
        quarantine=None,
        pardoned_at_ns=0,
        held=False,
        released_at_ns=0,
        restart=None,
        absent_since_ns=0,
    )
    if stored is None:
        event = NodeEvent(message="Node registered", subsystem="Cluster", timestamp_ns=draft.time_ns)
        node = replace(
            node,
            events=(*node.events, event, *_disk_events(draft, "", node))[-EVENTS_KEPT:],
            status_updated_at_ns=draft.time_ns,
            epoch=draft.index,
            create_index=draft.index,
            modify_index=draft.index,
        )
        draft.put_node(node)
        draft.remove(draft.tables.lost_nodes, node.id)
    else:
        node = replace(
            node,
            status=stored.status,
            status_description=stored.status_description,
            status_updated_at_ns=stored.status_updated_at_ns,
            scheduling_eligibility=stored.scheduling_eligibility,
            drain_strategy=stored.drain_strategy,
            last_drain=stored.last_drain,
            quarantine=stored.quarantine,
            pardoned_at_ns=stored.pardoned_at_ns,
            held=stored.held,
            released_at_ns=stored.released_at_ns,
            absent_since_ns=stored.absent_since_ns,
            events=(*stored.events, *_disk_events(draft, stored.disk_problem, node))[-EVENTS_KEPT:],
            epoch=stored.epoch,
            create_index=stored.create_index,
            modify_index=stored.modify_index,
        )
        if not node.lost:
            node = _returned(draft, node)
        follow_addresses(draft, node)
        # the new index says that the record no longer comes from a backup
        is_restored = stored.modify_index <= draft.tables.restored_index
        if node != stored or (is_restored and draft.tables.feature_level >= since.NODE_RESTARTS):
            store_node(draft, stored, node)
    draft.put_evals(command.evaluations)


def awaits_restart(drain: DrainStrategy | None, feature_level: int) -> bool:
    """Whether a node with this drain gets time to restart its agent, in which its instances keep serving."""
    return drain is None or (drain.deadline_ns >= 0 and feature_level >= since.BUDGET)


def with_event(draft: Draft, node: Node, message: str, subsystem: str = "Cluster", **fields: Any) -> Node:
    """The node with one more event, which happens now. `fields` are those of the event."""
    event = NodeEvent(message=message, subsystem=subsystem, timestamp_ns=draft.time_ns, **fields)
    return replace(node, events=(*node.events, event)[-EVENTS_KEPT:])


def _disk_events(draft: Draft, before: str, node: Node) -> tuple[NodeEvent, ...]:
    """The event of a disk that has become full or free. Older servers would not record it."""
    problem = node.disk_problem
    if problem == before or draft.tables.feature_level < since.NODE_RESTARTS:
        return ()
    message = f"Node takes no new work: {problem}" if problem else "Node has free disk space again"
    return (NodeEvent(message=message, subsystem="Storage", timestamp_ns=draft.time_ns),)


@applies(NodeStatusUpdate)
def apply_node_status(draft: Draft, command: NodeStatusUpdate) -> None:
    """Change the status of nodes; unknown ones are dropped."""
    for node_id in command.node_ids:
        stored = draft.tables.nodes.get(node_id)
        if stored is None:
            draft.drop(node_id, "there is no such node")
            continue
        node = replace(
            stored,
            status=command.status,
            status_description=command.description,
            status_updated_at_ns=draft.time_ns,
        )
        if not node.lost:
            node = _returned(draft, replace(node, held=False, released_at_ns=0))
        elif not stored.lost:
            held = node_id in command.held
            node = replace(node, held=held, released_at_ns=0 if held else draft.time_ns, restart=None)
            if draft.tables.feature_level >= since.NODE_RESTARTS:
                node = replace(node, absent_since_ns=stored.absent_since_ns or draft.time_ns)
        if command.event is not None:
            node = replace(node, events=(*node.events, command.event)[-EVENTS_KEPT:])
        store_node(draft, stored, node)
    draft.put_evals(command.evaluations)


def _returned(draft: Draft, node: Node) -> Node:
    """The node is present. If it was absent, its lost allocations continue where they can."""
    draft.remove(draft.tables.lost_nodes, node.id)
    if node.absent_since_ns:
        revive(draft, node)
    withdraw_lost(draft, node.id)
    return replace(node, absent_since_ns=0)


@applies(NodeRestart)
def apply_node_restart(draft: Draft, command: NodeRestart) -> None:
    """Begin a restart, or note that its silence has grown long."""
    stored = draft.tables.nodes.get(command.node_id)
    if stored is None or stored.lost or (command.is_absent and stored.restart is None):
        draft.drop(command.node_id, "the node is lost, or has registered again")
        return
    if stored.restart is None:
        grace_ns = (
            command.grace_ns if awaits_restart(stored.drain_strategy, draft.tables.feature_level) else 0
        )
        restart = AgentRestart(since_ns=draft.time_ns, due_ns=draft.time_ns + grace_ns)
        store_node(
            draft, stored, with_event(draft, replace(stored, restart=restart), "Node agent is restarting")
        )
    elif command.is_absent and not stored.absent_since_ns:
        store_node(draft, stored, replace(stored, absent_since_ns=draft.time_ns))
    draft.put_evals(command.evaluations)


@applies(NodesRelease)
def apply_nodes_release(draft: Draft, command: NodesRelease) -> None:
    """Replace the work of lost nodes from now on. A node that is back keeps its work."""
    for node_id in command.node_ids:
        stored = draft.tables.nodes.get(node_id)
        if stored is None or not stored.held:
            draft.drop(node_id, "its work is not held any more")
            continue
        node = replace(stored, held=False, released_at_ns=draft.time_ns)
        store_node(draft, stored, with_event(draft, node, "Its work is replaced now"))
    draft.put_evals(command.evaluations)


@applies(NodePurge)
def apply_node_purge(draft: Draft, command: NodePurge) -> None:
    """Remove a node. The scheduler finds the allocations of a missing node lost."""
    stored = draft.tables.nodes.get(command.node_id)
    # `cluster remove` also locks out a node whose record was garbage collected
    if stored is None and command.removed is None:
        draft.changes.result = NotFound(f"there is no node {command.node_id}", node_id=command.node_id)
        return
    if stored is not None:
        # the change of status takes its services away from their readers
        draft.put_node(replace(stored, status=NodeStatus.DOWN))
        draft.remove_node(stored)
    draft.remove(draft.tables.lost_nodes, command.node_id)
    key = draft.tables.keys.of_node(command.node_id)
    if command.removed is not None:
        _remember_removal(draft, command.removed)
        if key is not None and not key.revoked:
            draft.put_key(replace(key, revoked_at_ns=draft.time_ns))
    elif key is not None and stored is not None and stored.lost:
        # a node that still runs needs its key to register again; a lost one enrols again
        draft.remove_key(key)
    draft.put_evals(command.evaluations)


def _remember_removal(draft: Draft, removed: RemovedNode) -> None:
    rows = draft.tables.removed_nodes
    if len(rows) >= _REMOVED_MAX:
        draft.remove(rows, min(rows.values(), key=lambda row: (row.time_ns, row.id)).id)
    draft.put(rows, removed)


def with_eligibility_event(draft: Draft, node: Node, eligibility: Eligibility, subsystem: str) -> Node:
    kind = NodeEventKind.ELIGIBILITY if draft.tables.feature_level >= since.EVENT_KINDS else None
    return with_event(draft, node, f"Node marked as {eligibility} for scheduling", subsystem, kind=kind)


@applies(NodeEligibility)
def apply_node_eligibility(draft: Draft, command: NodeEligibility) -> None:
    """Allow or forbid new work; a draining node cannot be made eligible."""
    stored = draft.tables.nodes.get(command.node_id)
    if stored is None:
        draft.changes.result = NotFound(f"there is no node {command.node_id}", node_id=command.node_id)
        return
    if stored.drain_strategy is not None and command.eligibility == Eligibility.ELIGIBLE:
        draft.changes.result = Conflict(
            f"node {command.node_id} is draining; end its drain before it is made eligible",
            node_id=command.node_id,
        )
        return
    node = stored
    if stored.scheduling_eligibility != command.eligibility:
        node = replace(node, scheduling_eligibility=command.eligibility)
        node = with_eligibility_event(draft, node, command.eligibility, "Cluster")
    if command.eligibility == Eligibility.ELIGIBLE and stored.quarantine is not None:
        node = replace(node, quarantine=None, pardoned_at_ns=draft.time_ns)
        node = with_event(draft, node, "Quarantine ended by an operator", "Quarantine")
    if node is not stored:
        store_node(draft, stored, node)
    draft.put_evals(command.evaluations)


def lock_out(draft: Draft, node: Node, why: str) -> None:
    """Place nothing more on a node whose heartbeats are refused from now on. An accepted one makes it ready again."""
    if node.status == NodeStatus.READY:
        store_node(draft, node, with_event(draft, replace(node, status=NodeStatus.INITIALIZING), why))


def store_node(draft: Draft, before: Node, after: Node) -> None:
    """Write a node. Its epoch changes when placements depend on what has changed."""
    epoch = draft.index if _shape(before) != _shape(after) else before.epoch
    draft.put_node(replace(after, epoch=epoch, modify_index=draft.index))


def _shape(node: Node) -> tuple[object, ...]:
    """The fields that a placement depends on."""
    readiness = node.status, node.restart is None, node.drain_strategy, node.scheduling_eligibility
    return readiness, node.quarantined, node.offer


# Quarantine: marks on nodes where the work of several jobs failed.
#
# Theory: a mark does not change the node's status. A mark that is in effect keeps new work away from the node, and
# changes its epoch; running work continues. The leader decides (daemon/server/controllers/quarantine/rules.py),
# but if an operator has decided otherwise in the meantime, that wins.


@applies(NodesQuarantine)
def apply_quarantine(draft: Draft, command: NodesQuarantine) -> None:
    """Set and remove marks. A node that was removed or pardoned in the meantime is skipped."""
    for node_id, mark in command.marks.items():
        stored = draft.tables.nodes.get(node_id)
        if stored is None:
            draft.drop(node_id, "there is no such node")
        elif mark is not None and command.time_ns <= stored.pardoned_at_ns:
            draft.drop(node_id, "an operator has ended its quarantine")
        elif mark is not None or stored.quarantine is not None:
            store_node(draft, stored, _marked(draft, stored, mark))
    draft.put_evals(command.evaluations)


def _marked(draft: Draft, stored: Node, mark: NodeQuarantine | None) -> Node:
    before = stored.quarantine
    if mark is None:
        words = "Quarantine ended" if stored.quarantined else "No quarantine is due any more"
        details = {}
    else:
        mark = replace(mark, since_ns=before.since_ns if before is not None else draft.time_ns)
        held = f" ({mark.held_back})" if mark.held_back else ""
        words = f"{'Would be quarantined' if held else 'Quarantined'}: {mark.reason}{held}"
        details = {"reason": mark.reason, "held_back": mark.held_back}
    return with_event(draft, replace(stored, quarantine=mark), words, "Quarantine", details=details)
