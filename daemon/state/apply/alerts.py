"""Apply: notifiers, their queues, and silences. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.alert import EVENT_NS, NOTIFIERS_MAX, QUEUE_MAX, REJECTED, SILENCES_MAX, StoredNotifier
from daemon.model.errors import Conflict
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.alerts import (
    AlertsReport,
    NotifierAttempt,
    NotifierDelete,
    NotifierPut,
    SilencePut,
)


@applies(NotifierPut)
def apply_put(draft: Draft, command: NotifierPut) -> None:
    """The queue stays, so that a corrected URL gets the waiting messages."""
    rows, spec = draft.tables.notifiers, command.spec
    draft.changes.result = key_fault(draft, command.secret)
    if spec.name not in rows and len(rows) >= NOTIFIERS_MAX:
        draft.changes.result = Conflict(f"there are already {NOTIFIERS_MAX} notifiers; delete one first")
    if draft.changes.result is None:
        row = rows.get(spec.name) or StoredNotifier(name=spec.name, spec=spec, create_time_ns=draft.day_ns)
        draft.upsert(rows, replace(row, spec=spec, secret=command.secret))


@applies(NotifierDelete)
def apply_delete(draft: Draft, command: NotifierDelete) -> None:
    """Also forget what it has reported."""
    reported = draft.tables.reported
    draft.remove(draft.tables.notifiers, command.name)
    for id_ in sorted(each.alert.id for each in reported.values() if each.notifier == command.name):
        draft.remove(reported, (command.name, id_))


@applies(AlertsReport)
def apply_report(draft: Draft, command: AlertsReport) -> None:
    """A full queue drops its oldest message."""
    if (row := draft.tables.notifiers.get(command.name)) is None:
        return
    for id_ in command.forgotten:
        draft.remove(draft.tables.reported, (row.name, id_))
    for each in command.reported:
        draft.put(draft.tables.reported, each)
    if command.message is not None:
        queue = (*row.queue, command.message)
        dropped = row.dropped + (len(queue) > QUEUE_MAX)
        draft.put(draft.tables.notifiers, replace(row, queue=queue[-QUEUE_MAX:], dropped=dropped))


@applies(NotifierAttempt)
def apply_attempt(draft: Draft, command: NotifierAttempt) -> None:
    """A delivered or rejected message leaves the queue."""
    if (row := draft.tables.notifiers.get(command.name)) is None:
        return
    queue = tuple(each for each in row.queue if each.id != command.message_id)
    if not command.message_id:
        row = replace(row, heartbeat_error=command.error)
    elif command.error.startswith(REJECTED):
        row = replace(row, queue=queue, error=command.error, dropped=row.dropped + 1)
    elif command.error:
        row = replace(row, error=command.error)
    else:
        row = replace(row, queue=queue, error="", dropped=0, delivered_ns=draft.day_ns)
    draft.put(draft.tables.notifiers, row)


@applies(SilencePut)
def apply_silence(draft: Draft, command: SilencePut) -> None:
    """Also remove the silences that can mute nothing any more and, to make room, others that have ended."""
    rows = draft.tables.silences
    for each in sorted(rows.values(), key=lambda each: (each.until_ns, each.pattern)):
        if each.until_ns < draft.day_ns - (EVENT_NS if len(rows) < SILENCES_MAX else 0):
            draft.remove(rows, each.pattern)
    if command.silence.pattern not in rows and len(rows) >= SILENCES_MAX:
        draft.changes.result = Conflict(f"there are already {SILENCES_MAX} silences; end one first")
    else:
        draft.put(rows, command.silence)
