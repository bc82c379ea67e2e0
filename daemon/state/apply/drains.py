"""Apply: drains of nodes. Pure.

Theory: a drain makes its node ineligible, and the node stays so after the drain, unless the command says otherwise. The
forced deadline counts from the entry's time, and starts again with every change of the drain.

Not here: which allocations move, and when (daemon/server/controllers/drain/rules.py).
"""

from msgspec.structs import replace

from daemon.model.enums import Eligibility
from daemon.model.errors import Conflict, NotFound
from daemon.model.node import DrainMetadata, DrainStrategy, Node
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.nodes import awaits_restart, store_node, with_eligibility_event, with_event
from daemon.state.commands import DrainsComplete, NodeDrain

DRAINING, COMPLETE, CANCELED = "draining", "complete", "canceled"


@applies(NodeDrain)
def apply_node_drain(draft: Draft, command: NodeDrain) -> None:
    """Begin, change or end a drain as an operator asks."""
    stored = draft.tables.nodes.get(command.node_id)
    if stored is None:
        draft.changes.result = NotFound(f"there is no node {command.node_id}", node_id=command.node_id)
        return
    if command.drain is None:
        if stored.drain_strategy is None and not command.mark_eligible:
            draft.changes.result = Conflict(
                f"node {command.node_id} is not draining: there is no drain to end", node_id=command.node_id
            )
            return
        node = _ended(draft, stored, CANCELED, "Node drain canceled", command.meta)
        if command.mark_eligible:
            node = replace(node, scheduling_eligibility=Eligibility.ELIGIBLE)
        for alloc_id in command.staying:
            _stay(draft, alloc_id)
    else:
        node = _begun(draft, stored, command.drain, command.meta)
    store_node(draft, stored, node)
    draft.put_evals(command.evaluations)


@applies(DrainsComplete)
def apply_drains_complete(draft: Draft, command: DrainsComplete) -> None:
    """End these drains, unless a node is in another drain by now. The nodes stay ineligible."""
    for node_id, started_at_ns in command.drains.items():
        stored = draft.tables.nodes.get(node_id)
        if stored is None or stored.drain_strategy is None:
            draft.drop(node_id, "the node is not draining (any more)")
        elif stored.drain_strategy.started_at_ns != started_at_ns:
            draft.drop(node_id, "the node is in another drain by now")
        else:
            store_node(draft, stored, _ended(draft, stored, COMPLETE, "Node drain complete", {}))
    draft.put_evals(command.evaluations)


def _stay(draft: Draft, alloc_id: str) -> None:
    """Cancel the move of an allocation, unless it is ending already."""
    before = draft.tables.allocs.bare(alloc_id)
    if before is None or before.terminal:
        draft.drop(alloc_id, "it has ended, or is to end")
        return
    asked = replace(before.desired_transition, migrate=False, migrate_disable_placement=False)
    draft.change_alloc(before, desired_transition=asked)


def _begun(draft: Draft, stored: Node, asked: DrainStrategy, meta: dict[str, str]) -> Node:
    running = stored.drain_strategy
    started = running.started_at_ns if running is not None else draft.time_ns
    last = stored.last_drain if running is not None else None
    drain = DrainStrategy(
        deadline_ns=asked.deadline_ns,
        ignore_system_jobs=asked.ignore_system_jobs,
        move_volumes=asked.move_volumes,
        started_at_ns=started,
        force_deadline_ns=draft.time_ns + asked.deadline_ns if asked.deadline_ns > 0 else 0,
    )
    restart = stored.restart
    if restart is not None and not awaits_restart(drain, draft.tables.feature_level):
        restart = replace(restart, due_ns=0)
    words = "Node drain strategy set" if running is None else "Node drain updated"
    return replace(
        with_event(draft, stored, words, "Drain"),
        drain_strategy=drain,
        restart=restart,
        scheduling_eligibility=Eligibility.INELIGIBLE,
        last_drain=DrainMetadata(
            started_at_ns=started,
            updated_at_ns=draft.time_ns,
            status=DRAINING,
            meta=meta or (last.meta if last is not None else {}),
        ),
    )


def _ended(draft: Draft, stored: Node, status: str, words: str, meta: dict[str, str]) -> Node:
    """The node without its drain; one that was not draining only gets its event."""
    if stored.drain_strategy is None:
        return with_eligibility_event(draft, stored, Eligibility.ELIGIBLE, "Drain")
    last = stored.last_drain
    return replace(
        with_event(draft, stored, words, "Drain"),
        drain_strategy=None,
        last_drain=DrainMetadata(
            started_at_ns=stored.drain_strategy.started_at_ns,
            updated_at_ns=draft.time_ns,
            status=status,
            meta=meta or (last.meta if last is not None else {}),
        ),
    )
