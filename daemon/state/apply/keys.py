"""Apply: the keys of nodes and operators, and certificate authorities. Pure.

Theory: a revoked key is never forgotten; otherwise it could be enrolled again. A node has one valid key. If it is lost,
an operator must revoke it before the node can get another.
"""

from msgspec.structs import replace

from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.nodes import lock_out
from daemon.state.commands.keys import AuthorityPut, KeyEnrol, KeysRevoke
from daemon.state.scopes import Scopes


@applies(KeyEnrol)
def apply_enrol(draft: Draft, command: KeyEnrol) -> None:
    """Enrol a key. One that is already enrolled for the same role and node changes only its pool."""
    key = command.key
    stored = draft.tables.keys.get(key.id)
    if stored is not None and stored.revoked:
        draft.changes.result = PermissionDenied(f"the key {key.id[:8]} was revoked", key=key.id)
        return
    if stored is not None:
        if (stored.role, stored.node_id) != (key.role, key.node_id):
            draft.changes.result = Conflict(
                f"the key {key.id[:8]} is known already, as that of {stored.role} {stored.node_id or stored.name}",
                key=key.id,
            )
        elif stored.node_pool != key.node_pool:
            draft.put_key(replace(stored, node_pool=key.node_pool))
            node = draft.tables.nodes.get(key.node_id)
            if node is not None and Scopes(draft.tables).key_refusal(key, node.node_pool):
                lock_out(draft, node, "Node has a join key that is not valid for its pool")
        return
    other = draft.tables.keys.of_node(key.node_id) if key.node_id else None
    if other is not None:
        draft.changes.result = Conflict(
            f"node {key.node_id} is known by another key, {other.id[:8]}; if that is lost, `encamp operator keys "
            f"revoke {other.id[:8]}` lets the node enroll again",
            key=other.id,
        )
        return
    draft.put_key(replace(key, enrolled_at_ns=draft.time_ns, revoked_at_ns=0, create_index=draft.index))


@applies(KeysRevoke)
def apply_revoke(draft: Draft, command: KeysRevoke) -> None:
    """Revoke keys. Those that were revoked before stay as they are."""
    found = {key_id: draft.tables.keys.get(key_id) for key_id in command.ids}
    unknown = [key_id[:8] for key_id, key in found.items() if key is None]
    if unknown:
        draft.changes.result = NotFound(f"no such key: {', '.join(unknown)}")
        return
    for key in found.values():
        if key is not None and not key.revoked:
            draft.put_key(replace(key, revoked_at_ns=draft.time_ns))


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
