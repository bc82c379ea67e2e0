"""`encamp acl bootstrap` and `encamp acl token ...`."""

import re
import time
from contextlib import suppress
from typing import Any, Literal

import click
from msgspec.structs import replace

from daemon.api import acl as api
from daemon.cli import resources
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, json_option, option, option_group
from daemon.cli.terminal.text import clean
from daemon.cli.views import acl as view
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.security.acl import MANAGEMENT, Link, Token
from daemon.model.text import text_of
lazy from daemon.cli.token_descendants import descendants, revoke_all

TokenType = Literal["client", "management"]


_token_options = option_group(
    option("-name", metavar="NAME", help="A human-readable name; the audit log and job history show it."),
    option(
        "-type",
        "type_",
        type=click.Choice(["client", MANAGEMENT]),
        help="A client token has the rights of its policies and roles; a management token has all.",
    ),
    option("-policy", "policies", multiple=True, metavar="NAME", help="A policy. Can be repeated."),
    option("-role-id", "role_ids", multiple=True, metavar="ID", help="A role, by id. Can be repeated."),
    option(
        "-role-name",
        "role_names",
        multiple=True,
        metavar="NAME",
        help="A role, by name. Can be repeated.",
    ),
    json_option,
)


@command("bootstrap", example="encamp acl bootstrap")
@click.argument("file", type=click.File("rb"), required=False)
@json_option
@with_session
def bootstrap(session: Session, file: Any, as_json: bool) -> None:
    """Create the first management token. It works once, with an operator's key or on a server's own socket.

    FILE, or `-` for stdin, has a UUID that becomes the token's secret. By default the secret is random.
    """
    secret = text_of("FILE", file.read(1024)).strip() if file is not None else ""
    # no token exists yet, so one in the environment belongs to another cluster
    token = session.call(api.ACL_BOOTSTRAP, bootstrap_secret=secret, token="").token
    session.show(token, view.token_lines, as_json=as_json)


@command("create", example="encamp acl token create -name shop-ci -policy shop-deploy -ttl 8h")
@_token_options
@option("-global", "is_global", is_flag=True, help="Make the token valid in all regions.")
@duration_option("-ttl", "Lifetime of the token, such as 8h. Default: unlimited.")
@with_session
def create(
    session: Session,
    name: str | None,
    type_: TokenType | None,
    policies: tuple[str, ...],
    role_ids: tuple[str, ...],
    role_names: tuple[str, ...],
    as_json: bool,
    is_global: bool,
    ttl_s: float | None,
) -> None:
    """Create a token, and print it with its secret."""
    token = Token(
        name=name or "",
        type=type_ or "client",
        policies=policies,
        roles=_links(role_ids, role_names),
        global_=is_global,
    )
    # -ttl 0 must not mean "never"
    ttl_ns = 0 if ttl_s is None else max(1, round(min(ttl_s, 1e9) * NS_PER_S))
    created = session.call(api.TOKEN_PUT, acl_token=token, expiration_ttl_ns=ttl_ns).token
    _warn_of_missing(session, policies)
    session.show(created, view.token_lines, as_json=as_json)


@command("update", example="encamp acl token update -policy shop-read 5b7fd453-d3f7-6814-81dc-fcfe6daedea5")
@click.argument("accessor")
@_token_options
@with_session
def update(
    session: Session,
    accessor: str,
    name: str | None,
    type_: TokenType | None,
    policies: tuple[str, ...],
    role_ids: tuple[str, ...],
    role_names: tuple[str, ...],
    as_json: bool,
) -> None:
    """Change the name, type, policies or roles of a token. Policies and roles that are given replace the old ones."""
    token = session.call(api.TOKEN_GET, id=accessor).token
    if type_ == MANAGEMENT:
        token = replace(token, policies=(), roles=())
    token = replace(
        token,
        name=token.name if name is None else name,
        type=type_ or token.type,
        policies=policies or token.policies,
        roles=_links(role_ids, role_names) or token.roles,
    )
    updated = session.call(api.TOKEN_PUT, acl_token=token).token
    _warn_of_missing(session, policies)
    session.show(updated, view.token_lines, as_json=as_json)


def _links(ids: tuple[str, ...], names: tuple[str, ...]) -> tuple[Link, ...]:
    return (*(Link(id=each) for each in ids), *(Link(name=each) for each in names))


def _warn_of_missing(session: Session, policies: tuple[str, ...]) -> None:
    for name in policies:
        try:
            session.call(api.POLICY_GET, name=name)
        except NotFound:
            session.console.warn(f"there is no policy {name!r}; the token gets its rights when it is created")


@command(
    "delete",
    example="encamp acl token delete 5b7fd453-d3f7-6814-81dc-fcfe6daedea5\nencamp acl token delete -cascade alice",
)
@click.argument("accessor")
@option(
    "-cascade",
    is_flag=True,
    help="Also revoke the tokens, join tokens and operator keys that it has created.",
)
@with_session
def delete(session: Session, accessor: str, cascade: bool) -> None:
    """Delete a token, and list what it has created. ACCESSOR may also be its name.

    Its streams, such as followed logs and shells, are closed immediately. With the accessor, -cascade also
    works after the deletion.
    """
    accessor, own = _accessor_of(session, accessor), _own_accessor(session)
    was_management = _is_management(session, accessor)
    # first, so that it creates nothing more; but the command needs its own token to the end
    if accessor != own:
        try:
            _delete(session, accessor)
        except NotFound:
            if not (cascade and any(descendants(session, {accessor}))):
                raise
    remaining = revoke_all(session, accessor, spared=own) if cascade else descendants(session, {accessor})
    left = []
    for descendant in remaining:
        is_in_use = own and descendant.id == own
        left.append(clean(f"  - {descendant.text}{', which you are using' if is_in_use else ''}"))
    if accessor == own:
        _delete(session, accessor)
    if left:
        if not cascade:
            left.append(f"`encamp acl token delete -cascade {accessor}` revokes the tokens and keys.")
        session.console.warn(
            "\n".join(["that token has created or changed these, which keep working:", *left])
        )
    if was_management:
        session.console.note(
            "A management token can also change policies and other tokens; `encamp operator audit` shows what it did."
        )


def _is_management(session: Session, accessor: str) -> bool:
    tokens = (token for page in session.pages(api.TOKEN_LIST, prefix=accessor) for token in page.tokens)
    return any(token.type == MANAGEMENT for token in tokens)


def _delete(session: Session, accessor: str) -> None:
    session.call(api.TOKEN_DELETE, id=accessor)
    session.console.line(f"Deleted the token {accessor}.")


def _accessor_of(session: Session, typed: str) -> str:
    """Raises: InvalidInput, NotFound."""
    if re.fullmatch(r"[0-9a-f-]{36}", typed):
        return typed
    tokens = (token for page in session.pages(api.TOKEN_LIST) for token in page.tokens)
    found = [token.accessor_id for token in tokens if typed and typed in (token.name, token.accessor_id)]
    if len(found) > 1:
        raise InvalidInput(f"several tokens have that name; delete each by its accessor: {', '.join(found)}")
    if not found:
        raise NotFound(
            "ACL token not found: no token has this accessor or name; `encamp acl token list` lists them"
        )
    return found[0]


def _own_accessor(session: Session) -> str:
    with suppress(PermissionDenied, NotFound):
        return session.call(api.TOKEN_SELF).token.accessor_id if session.settings.token else ""
    return ""


@command("info", example="encamp acl token info 5b7fd453-d3f7-6814-81dc-fcfe6daedea5")
@click.argument("accessor")
@json_option
@with_session
def info(session: Session, accessor: str, as_json: bool) -> None:
    """Show a token with its secret."""
    session.show(session.call(api.TOKEN_GET, id=accessor).token, view.token_lines, as_json=as_json)


@command("self", example="encamp acl token self")
@json_option
@with_session
def self_(session: Session, as_json: bool) -> None:
    """Show the token in use."""
    session.show(session.call(api.TOKEN_SELF).token, view.token_lines, as_json=as_json)


list_ = resources.list_command(
    api.TOKENS, lambda rows: view.token_list(rows, time.time_ns()), "List the tokens, without their secrets."
)
