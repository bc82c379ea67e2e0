"""Apply: the grants that stand for Vault's policies. Pure."""

from daemon.model.errors import NotFound
from daemon.model.vault import authority_name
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


def forget_namespace(draft: Draft, name: str) -> None:
    """Remove the grants and certificate authorities of a namespace, so that its next owner does not inherit them."""
    grants, authorities = draft.tables.vault_grants, draft.tables.authorities
    for key in sorted(each.key for each in grants.values() if each.namespace == name):
        draft.remove(grants, key)
    for own in sorted(
        each.name for each in authorities.values() if each.name.startswith(authority_name(name, ""))
    ):
        draft.remove(authorities, own)
