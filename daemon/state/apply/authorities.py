"""Apply: certificate authorities. Pure."""

from __future__ import annotations

from daemon.model.errors import Conflict
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.authorities import AuthorityPut


@applies(AuthorityPut)
def apply_authority(draft: Draft, command: AuthorityPut) -> None:
    """Write an authority, unless somebody else was faster: certificates of the other's root may be in use already."""
    authority = command.authority
    before = draft.tables.authorities.get(authority.name)
    if (before.modify_index if before else 0) != authority.modify_index:
        draft.changes.result = Conflict(
            f"the certificate authority {authority.name!r} was changed meanwhile; try again"
        )
    elif (fault := key_fault(draft, authority.secret)) is not None:
        draft.changes.result = fault
    else:
        draft.upsert(draft.tables.authorities, authority)
