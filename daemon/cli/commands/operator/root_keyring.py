"""`encamp operator root keyring`: the keys that encrypt variables."""

from functools import partial

import click

from daemon.api.variables import ROOT_KEY_LIST, ROOT_KEY_REMOVE, ROOT_KEY_ROTATE
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.views import variables as view


@command("list", example="encamp operator root keyring list")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the keys that encrypt variables, and how many variables each has encrypted."""
    answer = session.call(ROOT_KEY_LIST)
    session.show(answer.keys, partial(view.root_keys, used=answer.variables), as_json=as_json)


@command("remove", example="encamp operator root keyring remove 20aff2a5-b477-43a4-8800-b5c615a7d3d5")
@click.argument("key")
@with_session
def remove(session: Session, key: str) -> None:
    """Remove an old key. Tokens that were signed with it become invalid."""
    session.call(ROOT_KEY_REMOVE, id=key)
    session.console.line(f"Removed the key {key}.")


@command("rotate", example="encamp operator root keyring rotate")
@option(
    "-now",
    is_flag=True,
    help="Accepted for Nomad compatibility: the new key always takes effect immediately.",
)
@option(
    "-full",
    is_flag=True,
    help="Accepted for Nomad compatibility: all variables are always re-encrypted.",
)
@with_session
def rotate(session: Session, now: bool, full: bool) -> None:
    """Create a new key, and encrypt all variables with it.

    The servers rotate the key automatically every 30 days. The old key is kept for the tokens of tasks that it has
    signed: for 30 days, and as long as a task has one without a ttl.
    """
    del now, full
    session.call(ROOT_KEY_ROTATE)
    session.console.line("A new key is in use; all variables are being encrypted with it.")
