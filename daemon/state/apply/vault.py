"""Apply: the grants that stand for Vault's policies. Pure."""

from daemon.model.errors import NotFound
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.vault import VaultGrantsChange
from daemon.state.scopes import Scopes


@applies(VaultGrantsChange)
def apply_grants(draft: Draft, command: VaultGrantsChange) -> None:
    """Add and remove grants."""
    for grant in command.added:
        if Scopes(draft.tables).namespace(grant.namespace) is None:
            draft.changes.result = NotFound(f"there is no namespace {grant.namespace!r}")
            return
    for grant in command.removed:
        draft.remove(draft.tables.vault_grants, grant.key)
    for grant in command.added:
        draft.put(draft.tables.vault_grants, grant)
