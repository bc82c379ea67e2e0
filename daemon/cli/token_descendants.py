"""Finds the credentials that an ACL token has created, directly or through other tokens."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from daemon.api.acl import TOKEN_DELETE, TOKEN_LIST
from daemon.api.joining import JOIN_TOKEN_LIST, JOIN_TOKEN_REVOKE
from daemon.api.keys import KEY_LIST, KEY_REVOKE
from daemon.api.operation import Operation
from daemon.cli.session import Session


class Descendant(NamedTuple):
    """`revoke`: None for a machine, whose work must move first."""

    text: str
    id: str = ""
    revoke: Operation[Any, Any] | None = None


def descendants(session: Session, accessor: str) -> Iterator[Descendant]:
    """Those that are still valid, even after the token's deletion."""
    now_ns = time.time_ns()
    for token in [token for page in session.pages(TOKEN_LIST) for token in page.tokens]:
        if accessor in token.creators and not token.is_expired(now_ns):
            text = f"the {token.type} token {token.name!r} ({token.accessor_id})"
            yield Descendant(text, token.accessor_id, TOKEN_DELETE)
    keys = [key for key in session.call(KEY_LIST).keys if not key.revoked]
    for key in keys:
        if accessor in key.creators:
            yield Descendant(f"the operator key {key.name!r} ({key.id[:8]})", key.id, KEY_REVOKE)
    for join in session.call(JOIN_TOKEN_LIST).join_tokens:
        # version 0.4 has recorded only the words
        if accessor not in join.creators and not join.created_by.rstrip(")").endswith(accessor[:8]):
            continue
        if join.status(now_ns) == "valid":
            yield Descendant(f"the join token {join.id} for {join.role}s", join.id, JOIN_TOKEN_REVOKE)
        if join.role == "server" and join.uses:
            yield Descendant(
                f"{join.uses} of the servers, which got the cluster key with the join token {join.id}"
            )
        yield from (Descendant(f"the node {key.name}") for key in keys if key.join_token == join.id)
