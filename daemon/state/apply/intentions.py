"""Apply: the intentions of the service mesh. Pure."""

from daemon.model.errors import Conflict, NotFound
from daemon.model.scopes import DEFAULT
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.intentions import IntentionDelete, IntentionUpsert


@applies(IntentionUpsert)
def apply_intention(draft: Draft, command: IntentionUpsert) -> None:
    """Store an intention in a namespace that exists."""
    tables, intention = draft.tables, command.intention
    before = tables.intentions.get(intention.key)
    if intention.namespace != DEFAULT and intention.namespace not in tables.namespaces:
        draft.changes.result = NotFound(
            f"there is no namespace {intention.namespace!r}; `encamp namespace list` lists them"
        )
    elif before is not None and not command.replace:
        draft.changes.result = Conflict(f"the intention {before} exists already; use -replace to change it")
    else:
        draft.upsert(tables.intentions, intention)


@applies(IntentionDelete)
def apply_intention_delete(draft: Draft, command: IntentionDelete) -> None:
    """Remove an intention."""
    if not draft.remove(draft.tables.intentions, (command.destination, command.source)):
        draft.changes.result = NotFound(
            f"there is no intention {command.source} => {command.destination}; `encamp intention list` lists them"
        )
