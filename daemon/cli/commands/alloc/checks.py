"""`encamp alloc checks`."""

import click

from daemon.api.allocs import ALLOC_CHECKS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.views import services as view


@command("checks", example="encamp alloc checks 8a1f")
@click.argument("alloc", shell_complete=complete.allocs)
@json_option
@with_session
def checks(session: Session, alloc: str, as_json: bool) -> None:
    """Show the checks of an allocation's services, with their newest results.

    ALLOC is an id or a unique prefix of at least two characters.
    """
    found = resolve.allocation(session, alloc)
    results = session.call(ALLOC_CHECKS, id=found.id, namespace=found.namespace).checks
    none = "No checks are running: the services define none, or their tasks are not running."
    session.show(results, view.checks(list(results.values())) if results else none, as_json=as_json)
