"""`encamp service ...`: finds services and their instances."""

from contextlib import suppress
from functools import partial

import click

from daemon.api.namespaces import NAMESPACE_GET
from daemon.api.services import SERVICE_DELETE, SERVICE_GET, SERVICE_LIST
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, verbose_option
from daemon.cli.lookup import complete
from daemon.cli.views import services as view
from daemon.model.errors import NotFound, PermissionDenied


@command("list", example="encamp service list\nencamp service list -namespace '*'")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the services, with the tags and the health of their instances."""
    rows = [row for page in session.pages(SERVICE_LIST) for row in page.services]
    if not rows and session.settings.namespace not in ("", "*", "default"):
        # over HTTP, the list of a namespace that does not exist is empty, as Traefik expects
        with suppress(PermissionDenied):
            session.call(NAMESPACE_GET, name=session.settings.namespace)
    several = session.settings.namespace == "*"
    session.show(rows, partial(view.services, several=several), as_json=as_json)


@command("info", example="encamp service info web\nencamp service info -verbose web")
@click.argument("service", shell_complete=complete.services)
@verbose_option
@json_option
@with_session
def info(session: Session, service: str, verbose: bool, as_json: bool) -> None:
    """Show all instances of a service: where each can be reached, and whether its checks pass."""
    answer = session.call(SERVICE_GET, name=service, namespace=session.namespace)
    found = answer.instances
    if not found:
        known = session.call(SERVICE_LIST, prefix=service[:1], namespace=session.namespace).services
        names = ", ".join(each.service_name for each in known[:5])
        advice = f"; there are: {names}" if names else "; `encamp service list` lists all"
        raise NotFound(f"there is no service {service!r}{advice}")
    shown = view.whole if verbose else partial(view.instances, node_names=answer.node_names)
    session.show(found, shown, as_json=as_json)


@command("delete", example="encamp service delete web _nomad-task-8a1f...")
@click.argument("service", shell_complete=complete.services)
@click.argument("instance")
@with_session
def delete(session: Session, service: str, instance: str) -> None:
    """Deregister a stale service instance.

    Nodes and servers deregister instances automatically when an allocation terminates. INSTANCE is the id that `encamp
    service info -verbose SERVICE` shows.
    """
    session.call(SERVICE_DELETE, name=service, id=instance, namespace=session.namespace)
    session.console.line(f"Removed instance {instance} of service {service}.")
