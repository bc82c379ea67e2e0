"""Apply: join tokens. A use is counted in the entry that enrols the key, so simultaneous joins cannot exceed it.
Pure."""

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.security.join_token import TOKENS_MAX, JoinToken
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.ingress import apply_approve
from daemon.state.apply.keys import apply_enrol
from daemon.state.commands import IngressApprove
from daemon.state.commands.keys import JoinTokenPut, JoinTokenRevoke, JoinTokenUse, KeyEnrol
from daemon.state.key_table import KeyTable

#: for this long, the error for an expired token can say that it has expired.
_KEPT_NS = 7 * 24 * 3600 * NS_PER_S
_WHY = {
    "revoked": "was revoked",
    "expired": "has expired",
    "used": "has been used up",
    "unknown": "is unknown: it has expired long ago, or the cluster was rebuilt",
}


def refusal(token: JoinToken | None, keys: KeyTable, key: str, wall_ns: int) -> PermissionDenied | None:
    """Why the holder of a key may not use the token."""
    status = "unknown" if token is None else token.status(wall_ns)
    if status == "valid" or (token is not None and status == "used" and _has_used(token, keys, key)):
        return None
    role = " -role server" if token is not None and token.role == "server" else ""
    return PermissionDenied(
        f"the join token {_WHY[status]}; create another with `encamp cluster token{role}` on a server"
    )


def _has_used(token: JoinToken, keys: KeyTable, key: str) -> bool:
    known = keys.get(key)
    return key in token.server_keys or (known is not None and known.join_token == token.id)


@applies(JoinTokenPut)
def apply_put(draft: Draft, command: JoinTokenPut) -> None:
    """Store a token, and forget old ones; if the table is full, all that are no longer valid."""
    table, now_ns = draft.tables.join_tokens, command.wall_ns
    rows = sorted(table.values(), key=lambda each: each.id)
    ended = [each for each in rows if each.status(now_ns) != "valid"]
    if len(rows) - len(ended) >= TOKENS_MAX:
        draft.changes.result = Conflict(
            f"{TOKENS_MAX} join tokens are valid; revoke some, or use one token for many nodes"
        )
        return
    for each in ended:
        if len(rows) >= TOKENS_MAX or each.expires_ns + _KEPT_NS < now_ns:
            draft.remove(table, each.id)
    draft.upsert(table, command.token)


@applies(JoinTokenRevoke)
def apply_revoke(draft: Draft, command: JoinTokenRevoke) -> None:
    if (token := draft.tables.join_tokens.get(command.id)) is None:
        draft.changes.result = NotFound("join token not found; `encamp cluster token -list` shows the ids")
    else:
        draft.upsert(draft.tables.join_tokens, replace(token, revoked=True))


@applies(JoinTokenUse)
def apply_use(draft: Draft, command: JoinTokenUse) -> None:
    table, keys = draft.tables.join_tokens, draft.tables.keys
    token = table.get(command.id)
    draft.changes.result = refusal(token, keys, command.key, command.wall_ns)
    if token is None or draft.changes.result is not None or _has_used(token, keys, command.key):
        return
    if token.role == "server":
        token = replace(token, server_keys=(*token.server_keys, command.key))
    else:
        key = EnrolledKey(
            id=command.key,
            role=KeyRole.NODE,
            node_id=command.node_id,
            node_pool=token.node_pool,
            name=command.name,
            join_token=token.id,
        )
        apply_enrol(draft, KeyEnrol(time_ns=command.time_ns, key=key))
        if token.ingress and draft.changes.result is None:
            apply_approve(
                draft, IngressApprove(time_ns=command.time_ns, node_id=command.node_id, proof=key.id)
            )
    if draft.changes.result is None:
        draft.upsert(table, replace(token, uses=token.uses + 1))
