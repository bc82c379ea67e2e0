"""`encamp registry ...`: stores the credentials with which nodes pull a namespace's images."""

import sys
import time
from functools import partial

import click

from daemon.api import registry_logins as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.views import registry_logins as view
from daemon.model.errors import InvalidInput
from daemon.model.security.registry_login import PASSWORD_BYTES_MAX, check_credentials, registry_name


@command(
    "login",
    example="encamp registry login -username ada ghcr.io\n"
    "encamp registry login -username ada -password-stdin docker.io <token.txt",
)
@click.argument("host")
@option("-username", default="", metavar="NAME", help="User name at the registry. Default: ask for it.")
@option(
    "-password-stdin", is_flag=True, help="Read the password or token from stdin, instead of asking for it."
)
@option("-renewed", is_flag=True, help="Accept a password that expires within hours, as those of ECR do.")
@with_session
def login(session: Session, host: str, username: str, password_stdin: bool, renewed: bool) -> None:
    """Store the namespace's credentials for the registry HOST, encrypted.

    Nodes pull the namespace's images with them, unless a task has an `auth` block. Nobody can read the password back.
    It is not verified here, so a wrong one shows at the next pull. A token that may only pull is enough.
    """
    registry = registry_name(host)
    can_ask = sys.stdin.isatty() and not password_stdin
    if not can_ask and not (username and password_stdin):
        raise InvalidInput("without a terminal to ask on, give both -username and -password-stdin")
    username = username or click.prompt("Username", err=True)
    password = click.prompt("Password", hide_input=True, err=True) if can_ask else _password_from_stdin()
    check_credentials(username, password)
    session.call(
        api.REGISTRY_LOGIN, registry=registry, username=username, password=password, is_renewed=renewed
    )
    session.console.line(
        f'Stored the login for {registry} in the namespace "{session.namespace or "default"}".'
    )


def _password_from_stdin() -> str:
    """Raises: InvalidInput."""
    # beyond the limit and a line's end, so that a longer one is refused and not cut
    data = sys.stdin.buffer.read(PASSWORD_BYTES_MAX + 3)
    try:
        return data.decode().removesuffix("\n").removesuffix("\r")
    except UnicodeDecodeError:
        raise InvalidInput("the password on stdin is not text in UTF-8") from None


@command("logout", example="encamp registry logout ghcr.io")
@click.argument("host")
@with_session
def logout(session: Session, host: str) -> None:
    """Delete the namespace's credentials for the registry HOST. Nodes keep the images that they have."""
    registry = registry_name(host)
    session.call(api.REGISTRY_LOGOUT, registry=registry)
    session.console.line(f"Deleted the login for {registry}.")


@command("list", example="encamp registry list\nencamp registry list -namespace '*'")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the registries for which the namespace has credentials."""
    logins = [login for page in session.pages(api.REGISTRY_LIST) for login in page.logins]
    session.show(logins, partial(view.logins, now_ns=time.time_ns()), as_json=as_json)
