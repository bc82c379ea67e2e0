"""Apply: notifiers, their queues, silences, and the facts that only alerts need. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.monitoring.alert import (
    EVENT_NS,
    LOST_NODES_MAX,
    NOTIFIERS_MAX,
    OUTAGE_NS,
    QUEUE_MAX,
    SILENCES_MAX,
    LostNode,
    StoredNotifier,
    Uptime,
)
from daemon.model.node import Node
from daemon.model.older import texts as older_texts
from daemon.state import since
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.alerts import (
    AlertsReport,
    FailingRoutesPut,
    LeaderAlive,
    LostNodesDismiss,
    NotifierAttempt,
    NotifierDelete,
    NotifierPut,
    SilencePut,
)

#: the key of the only row in the table `uptime`.
_UPTIME_KEY = ""


@applies(NotifierPut)
def apply_put(draft: Draft, command: NotifierPut) -> None:
    """Create or update a notifier. Its queue stays, so that a corrected URL gets the waiting messages."""
    rows = draft.tables.notifiers
    spec = command.spec
    draft.changes.result = key_fault(draft, command.secret)
    if spec.name not in rows and len(rows) >= NOTIFIERS_MAX:
        draft.changes.result = Conflict(f"there are already {NOTIFIERS_MAX} notifiers; delete one first")
    if draft.changes.result is None:
        row = rows.get(spec.name) or StoredNotifier(name=spec.name, spec=spec, create_time_ns=draft.day_ns)
        draft.upsert(rows, replace(row, spec=spec, secret=command.secret))


@applies(NotifierDelete)
def apply_delete(draft: Draft, command: NotifierDelete) -> None:
    """Delete a notifier, and the records of what it has reported."""
    draft.remove(draft.tables.notifiers, command.name)
    if not draft.tables.notifiers:
        draft.remove(draft.tables.uptime, _UPTIME_KEY)
    draft.remove_where(draft.tables.reported, lambda each: each.notifier == command.name)


@applies(AlertsReport)
def apply_report(draft: Draft, command: AlertsReport) -> None:
    """Update what a notifier has reported, and queue its message. A full queue drops its oldest message."""
    if (row := draft.tables.notifiers.get(command.name)) is None:
        return
    for id_ in command.forgotten:
        draft.remove(draft.tables.reported, (row.name, id_))
    for each in command.reported:
        draft.put(draft.tables.reported, each)
    if command.message is not None:
        queue = (*row.queue, command.message)
        dropped = row.dropped
        if len(queue) > QUEUE_MAX:
            dropped += 1
        draft.put(draft.tables.notifiers, replace(row, queue=queue[-QUEUE_MAX:], dropped=dropped))


@applies(NotifierAttempt)
def apply_attempt(draft: Draft, command: NotifierAttempt) -> None:
    """Record the result of a heartbeat or a delivery. A delivered or rejected message leaves the queue."""
    if (row := draft.tables.notifiers.get(command.name)) is None:
        return
    queue = tuple(each for each in row.queue if each.id != command.message_id)
    if not command.message_id:
        row = replace(row, heartbeat_error=command.error)
    elif command.is_rejected or older_texts.is_rejection(command.error):
        _mark_rejected(draft, row, command.message_id)
        row = replace(row, queue=queue, error=command.error, dropped=row.dropped + 1)
    elif command.error:
        row = replace(row, error=command.error)
    else:
        row = replace(row, queue=queue, error="", dropped=0, delivered_ns=draft.day_ns)
    draft.put(draft.tables.notifiers, row)


def _mark_rejected(draft: Draft, notifier: StoredNotifier, message_id: str) -> None:
    """Mark the conditions of a rejected message, so that they are sent again if they last."""
    if draft.tables.feature_level < since.OUTAGES:
        return
    for message in notifier.queue:
        if message.id != message_id:
            continue
        for alert in message.alerts:
            record = draft.tables.reported.get((notifier.name, alert.id))
            if record is not None and record.alert.status == alert.status == "firing":
                draft.put(draft.tables.reported, replace(record, is_rejected=True))


@applies(SilencePut)
def apply_silence(draft: Draft, command: SilencePut) -> None:
    """Store a silence, and remove those that have ended."""
    rows = draft.tables.silences
    for silence in sorted(rows.values(), key=lambda silence: (silence.until_ns, silence.key)):
        # unless the table is full, an ended silence is kept, so that the events which it covered stay muted
        kept_ns = EVENT_NS if len(rows) < SILENCES_MAX else 0
        if silence.until_ns + kept_ns < draft.day_ns:
            draft.remove(rows, silence.key)
    if command.silence.key not in rows and len(rows) >= SILENCES_MAX:
        draft.changes.result = Conflict(f"there are already {SILENCES_MAX} silences; end one first")
    else:
        draft.put(rows, command.silence)


def end_silences(draft: Draft, namespace: str) -> None:
    """End the silences of a deleted namespace."""
    rows = draft.tables.silences
    for each in sorted(rows.values(), key=lambda each: each.key):
        if each.is_for_namespace(namespace) and each.until_ns > draft.day_ns:
            draft.put(rows, replace(each, until_ns=draft.day_ns))


@applies(LeaderAlive)
def apply_leader_alive(draft: Draft, command: LeaderAlive) -> None:
    """Record that the leader can write. A long gap since the last such entry is recorded as an outage."""
    if not draft.tables.notifiers:
        return
    row = draft.tables.uptime.get(_UPTIME_KEY) or Uptime(alive_ns=draft.time_ns, alive_day_ns=command.day_ns)
    gap_ns = draft.time_ns - row.alive_ns
    if command.is_first:
        # the cluster's time stands still while no server runs, so a new leader also compares wall clocks
        gap_ns = max(gap_ns, command.day_ns - row.alive_day_ns)
    if gap_ns > OUTAGE_NS:
        row = replace(row, outage_ns=gap_ns, outage_end_ns=command.day_ns)
    row = replace(row, pending=command.pending, ended=command.ended)
    draft.put(draft.tables.uptime, replace(row, alive_ns=draft.time_ns, alive_day_ns=command.day_ns))


@applies(FailingRoutesPut)
def apply_failing_routes(draft: Draft, command: FailingRoutesPut) -> None:
    """Store the failing routes of jobs. A row without routes is removed."""
    for row in command.rows:
        if row.routes:
            draft.put(draft.tables.failing_routes, row)
        else:
            draft.remove(draft.tables.failing_routes, row.key)


@applies(LostNodesDismiss)
def apply_dismiss(draft: Draft, command: LostNodesDismiss) -> None:
    """Dismiss the alerts of lost nodes. A node that returns loses its mark, so that its next loss is reported."""
    for node_id in command.node_ids:
        node = draft.tables.nodes.get(node_id)
        if node is None:
            draft.remove(draft.tables.lost_nodes, node_id)
        elif node.lost:
            draft.put(draft.tables.lost_nodes, replace(_as_lost(draft, node), is_dismissed=True))


def remember_lost(draft: Draft, node: Node) -> None:
    """Keep the alert of a node that is being garbage-collected."""
    rows = draft.tables.lost_nodes
    was_dismissed = draft.remove(rows, node.id)
    if was_dismissed or node.is_retired or draft.tables.feature_level < since.OUTAGES:
        return
    if len(rows) >= LOST_NODES_MAX:
        oldest = min(rows.values(), key=lambda row: (row.since_ns, row.id))
        draft.remove(rows, oldest.id)
    draft.put(rows, _as_lost(draft, node))


def _as_lost(draft: Draft, node: Node) -> LostNode:
    return LostNode(
        id=node.id, name=node.name, since_ns=draft.tables.calendar.day_ns(node.status_updated_at_ns)
    )
