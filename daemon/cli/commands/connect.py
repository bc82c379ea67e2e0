"""`encamp connect ...`: shows the traffic of the service mesh, and rotates its certificate authority."""

from functools import partial

import click

from daemon.api import connect as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete
from daemon.cli.views import connect as view
from daemon.model.errors import DeadlineExceeded, NotFound, Unavailable
from daemon.model.networking.connect import Traffic
from daemon.model.networking.intention import parts


@command("status", example="encamp connect status\nencamp connect status db")
@click.argument("service", default="", shell_complete=complete.services)
@json_option
@with_session
def status(session: Session, service: str, as_json: bool) -> None:
    """Show which services connect to which, or only the connections of SERVICE.

    The counters are those of the allocations that run now.
    """
    answer = session.call(api.MESH_STATUS)
    traffic: list[Traffic] = []
    for alloc_id in answer.alloc_ids:
        try:
            found = session.call(api.MESH_TRAFFIC, id=alloc_id)
            traffic += found.traffic
            if found.problem:
                session.console.warn(f"on the node of allocation {alloc_id[:8]}, {found.problem}")
        except NotFound:
            pass  # it has not reached its node yet
        except (Unavailable, DeadlineExceeded) as error:
            session.console.warn(f"the counters of allocation {alloc_id[:8]} are missing: {error}")
    rows = [
        row
        for row in view.links(answer.upstreams, traffic)
        if service in ("", row.source, row.destination, parts(row.source)[1], parts(row.destination)[1])
    ]
    session.show(rows, partial(view.status, namespace=session.settings.namespace), as_json=as_json)


@command("rotate", example="encamp connect rotate")
@option("-revoke", is_flag=True, help="Stop trusting the earlier roots immediately, after a key leak.")
@with_session
def rotate(session: Session, revoke: bool) -> None:
    """Replace the root certificate of the service mesh.

    Nodes get new certificates at once, and no connection is interrupted. The earlier root stays trusted for 72 hours.
    With -revoke, new connections to and from a node fail until it has its new certificates.
    """
    answer = session.call(api.MESH_ROTATE, revoke=revoke)
    session.console.line(f"The root {answer.root_id[:8]} signs the certificates of the service mesh now.")
