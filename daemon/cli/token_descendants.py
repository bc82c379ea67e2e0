"""Finds the credentials that an ACL token has created, directly or through other tokens."""

import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from daemon.api.acl import DESCENDANTS_BLOCK, TOKEN_DELETE, TOKEN_LIST
from daemon.api.joining import JOIN_TOKEN_LIST, JOIN_TOKEN_REVOKE
from daemon.api.keys import KEY_LIST, KEY_REVOKE
from daemon.api.login import AUTH_METHOD_GET, AUTH_METHOD_LIST, BINDING_RULE_LIST
from daemon.api.operation import Operation
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict, NotFound
from daemon.model.older.texts import names_creator

_PASSES_MAX = 10


class Descendant(NamedTuple):
    """`revoke`: None for a machine, whose work must move first, and for a way to log in, which others may need."""

    text: str
    id: str = ""
    revoke: Operation[Any, Any] | None = None


def revoke_all(session: Session, accessor: str, *, spared: str) -> list[Descendant]:
    """Returns those that stay. It repeats, because they may create more meanwhile. Raises: Conflict."""
    revoked = {accessor}
    for _ in range(_PASSES_MAX):
        # in each pass, because a new leader does not know of the block
        session.call(DESCENDANTS_BLOCK, id=accessor)
        found = list(descendants(session, revoked))
        revocable = [each for each in found if each.revoke is not None and each.id != spared]
        if not revocable:
            return found
        for descendant in revocable:
            assert descendant.revoke is not None
            with suppress(NotFound):
                session.call(descendant.revoke, id=descendant.id)
            revoked.add(descendant.id)
            session.console.line(clean(f"Revoked {descendant.text}."))
    raise Conflict(f"more tokens keep appearing; run `encamp acl token delete -cascade {accessor}` again")


def descendants(session: Session, accessors: set[str]) -> Iterator[Descendant]:
    """Those that are still valid, even after the deletion of these tokens. The newest token comes first."""
    now_ns = time.time_ns()
    tokens = [token for page in session.pages(TOKEN_LIST) for token in page.tokens]
    for token in sorted(tokens, key=lambda token: token.create_index, reverse=True):
        if accessors.intersection(token.creators) and not token.is_expired(now_ns):
            text = f"the {token.type} token {token.name!r} ({token.accessor_id})"
            yield Descendant(text, token.accessor_id, TOKEN_DELETE)
    yield from _logins(session, accessors)
    keys = [key for key in session.call(KEY_LIST).keys if not key.revoked]
    for key in keys:
        if accessors.intersection(key.creators):
            yield Descendant(f"the operator key {key.name!r} ({key.id[:8]})", key.id, KEY_REVOKE)
    for join in session.call(JOIN_TOKEN_LIST).join_tokens:
        if accessors.isdisjoint(join.creators) and not names_creator(join.created_by, accessors):
            continue
        if join.status(now_ns) == "valid":
            yield Descendant(f"the join token {join.id} for {join.role}s", join.id, JOIN_TOKEN_REVOKE)
        if join.role == "server" and join.uses:
            text = f"{join.uses} of the servers, which got the cluster key with the join token {join.id}"
            yield Descendant(f"{text}; `encamp cluster remove NAME` removes one")
        for key in keys:
            if key.join_token == join.id:
                yield Descendant(f"the node {key.name}; `encamp cluster remove {key.name}` removes it")


def _logins(session: Session, accessors: set[str]) -> Iterator[Descendant]:
    for stub in [stub for page in session.pages(AUTH_METHOD_LIST) for stub in page.auth_methods]:
        method = session.call(AUTH_METHOD_GET, name=stub.name).auth_method
        if accessors.intersection(method.creators):
            command = f"encamp acl auth-method delete {stub.name}"
            yield Descendant(
                f"the auth method {stub.name!r}, which issues tokens; check it, or run `{command}`"
            )
    for rule in [rule for page in session.pages(BINDING_RULE_LIST) for rule in page.binding_rules]:
        if accessors.intersection(rule.creators):
            command = f"encamp acl binding-rule delete {rule.id}"
            yield Descendant(
                f"a {rule.bind_type} binding rule of {rule.auth_method!r}; check it, or run `{command}`"
            )
