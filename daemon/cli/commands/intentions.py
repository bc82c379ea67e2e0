"""`encamp intention ...`: says which services of the mesh may connect to which."""

from functools import partial
from typing import Any

import click

from daemon.api import connect as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete
from daemon.cli.views import connect as view
from daemon.model.networking.intention import Intention, parts

_source = click.argument("source", shell_complete=complete.services)
_destination = click.argument("destination", shell_complete=complete.services)


def _pair(session: Session, source: str, destination: str) -> dict[str, Any]:
    """The fields of a request. A name without a namespace is in that of the session."""
    namespace, name = parts(destination, session.namespace)
    return {"namespace": namespace, "destination": name, "source": "/".join(parts(source, session.namespace))}


@command(
    "create",
    example="encamp intention create -deny '*' db\nencamp intention create web db\n"
    "encamp intention create shop/web billing/api",
)
@_source
@_destination
@option("-allow", is_flag=True, help="Allow the connections, which is the default.")
@option("-deny", is_flag=True, help="Deny the connections.")
@option("-replace", is_flag=True, help="Replace an intention with the same source and destination.")
@option("-description", default="", help="Why the intention exists.")
@with_session
def create(
    session: Session, source: str, destination: str, allow: bool, deny: bool, replace: bool, description: str
) -> None:
    """Allow or deny new connections from SOURCE to DESTINATION.

    Each is `[NAMESPACE/]SERVICE`. The service `*` means all services of a namespace, and the source `*/*` all services.
    Without an intention, services may connect within their namespace only.
    """
    if allow and deny:
        raise click.UsageError("give either -allow or -deny")
    namespace, name = parts(destination, session.namespace)
    source_namespace, source_name = parts(source, session.namespace)
    intention = Intention(
        namespace=namespace,
        destination_name=name,
        source_namespace=source_namespace,
        source_name=source_name,
        action="deny" if deny else "allow",
        description=description,
    )
    session.call(api.INTENTION_PUT, namespace=namespace, intention=intention, replace=replace)
    session.console.line(f"Created: {intention}")


@command("delete", example="encamp intention delete web db")
@_source
@_destination
@with_session
def delete(session: Session, source: str, destination: str) -> None:
    """Delete the intention from SOURCE to DESTINATION."""
    session.call(api.INTENTION_DELETE, **_pair(session, source, destination))
    session.console.line("Intention deleted.")


@command("list", example="encamp intention list\nencamp intention list -namespace '*'")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the intentions whose destination is in the namespace."""
    rows = [row for page in session.pages(api.INTENTION_LIST) for row in page.intentions]
    session.show(rows, partial(view.intentions, namespace=session.settings.namespace), as_json=as_json)


@command("check", example="encamp intention check web db")
@_source
@_destination
@with_session
def check(session: Session, source: str, destination: str) -> None:
    """Check whether SOURCE may connect to DESTINATION, and why. Exits with 2 if it may not."""
    answer = session.call(api.INTENTION_CHECK, **_pair(session, source, destination))
    session.console.line(view.verdict(answer))
    if not answer.allowed:
        raise SystemExit(2)
