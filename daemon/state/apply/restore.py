"""Apply: a backup replaces the state. Pure."""

from daemon.model.errors import Conflict, InvalidInput
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.cluster import RestoreEnd, RestorePart
from daemon.state.snapshots.incoming import Incoming


@applies(RestorePart)
def apply_restore_part(draft: Draft, command: RestorePart) -> None:
    """Keep the next part. The first part starts a new restore, whatever was there; a bad part ends it."""
    tables = draft.tables
    if command.offset == 0:
        tables.incoming = Incoming(command.restore_id)
    incoming = tables.incoming
    if (
        not isinstance(incoming, Incoming)
        or incoming.id != command.restore_id
        or incoming.size != command.offset
    ):
        draft.changes.result = Conflict("a newer restore has replaced this one; nothing was changed")
        return
    try:
        incoming.add(command.data, tables.feature_level)
    except InvalidInput as error:
        tables.incoming = None
        draft.changes.result = error


@applies(RestoreEnd)
def apply_restore_end(draft: Draft, command: RestoreEnd) -> None:
    """Replace the state, or cancel the restore."""
    tables = draft.tables
    incoming = tables.incoming
    if not isinstance(incoming, Incoming) or incoming.id != command.restore_id:
        draft.changes.result = Conflict("there is no such restore any more; nothing was changed")
        return
    tables.incoming = None
    if not command.is_complete:
        return
    try:
        draft.replacement = incoming.take_over(tables, draft.index - tables.shift, draft.time_ns, command)
    except InvalidInput as error:
        draft.changes.result = error
