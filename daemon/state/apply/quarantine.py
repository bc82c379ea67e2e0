"""Apply: marks on nodes where the work of several jobs failed. Pure.

Theory: a mark does not change the node's status. A mark that is in effect keeps new work away from the node, and
changes its epoch; running work continues. The leader decides (daemon/server/quarantine/rules.py), but if an operator
has decided otherwise in the meantime, that wins.
"""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.node import Node, NodeEvent, NodeQuarantine
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.nodes import EVENTS_KEPT, store_node
from daemon.state.commands import NodesQuarantine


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
    for evaluation in command.evaluations:
        draft.put_eval(evaluation)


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
    event = NodeEvent(message=words, subsystem="Quarantine", timestamp_ns=draft.time_ns, details=details)
    return replace(stored, quarantine=mark, events=(*stored.events, event)[-EVENTS_KEPT:])
