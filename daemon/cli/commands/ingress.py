"""`encamp route` and `encamp ingress`."""

import shutil
import time
from typing import BinaryIO

import click

from daemon.api import ingress as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import Report, clean
from daemon.cli.views import ingress as views
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.networking.ingress import AcmeSettings
from daemon.model.networking.route import ACME, Route
from daemon.model.text import text_of

_LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
#: longer than the leader waits for the authority.
_REGISTER_S = 170.0


def _routes(session: Session, name: str = "") -> list[api.RouteStatus]:
    """The routes of a host name, or the one route that serves a URL; all without `name`. Raises: NotFound."""
    address, slash, path = name.lower().rpartition("://")[2].partition("/")
    host = address.partition(":")[0]
    found = list(session.call(api.ROUTE_LIST, host=host, namespace=session.settings.namespace or "*").routes)
    if slash:
        # routes are sorted, so the last match has the longest path
        matching = [route for route in found if f"{host}/{path}/".startswith(f"{route.id}/")]
        found = matching[-1:]
    if name and not found:
        raise NotFound(f"no running job that you may read has a route for {name!r}; see `encamp route list`")
    return found


@command("list", example="encamp route list")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the routes in all namespaces that you may read."""
    session.show(_routes(session), lambda routes: views.routes(routes, time.time_ns()), as_json=as_json)


@command("status", example="encamp route status shop.example.com")
@click.argument("host")
@json_option
@with_session
def route_status(session: Session, host: str, as_json: bool) -> None:
    """Show the routes of a host name or URL, with their certificate, and why they do not work."""
    routes = _routes(session, host)
    report: Report = []
    for route in routes:
        if report:
            report.append("")
        report += views.route(route, time.time_ns())
    session.show(routes, report, as_json=as_json)


@command("usage", example="encamp route usage -since 2h shop.example.com/api")
@click.argument("url", metavar="HOST[/PATH]")
@duration_option("-since", "How far to look back. Default: 24h.", default_s=86400.0, to="period_s")
@json_option
@with_session
def usage(session: Session, url: str, period_s: float, as_json: bool) -> None:
    """Chart the requests, errors and latency of a route."""
    route = _routes(session, url)[0]
    found = session.call(
        api.ROUTE_USAGE, route=route.id, namespace=route.namespace, period=int(min(period_s, 1e9))
    )
    session.show(found, [route.url, *views.usage(found, shutil.get_terminal_size().columns)], as_json=as_json)


@command("retry", example="encamp route retry shop.example.com")
@click.argument("host")
@option("-replace", is_flag=True, help="Replace a valid certificate and its key. Needs operator:write.")
@with_session
def retry(session: Session, host: str, replace: bool) -> None:
    """Try to get a certificate now, instead of at the time that `encamp route status` shows."""
    found = _routes(session, host)[0]
    session.call(api.ROUTE_RETRY, host=found.route.host, namespace=found.namespace, replace=replace)
    session.console.line(f"Trying again; `encamp route status {found.route.host}` shows the result.")


@command("status", example="encamp ingress status")
@json_option
@with_session
def status(session: Session, as_json: bool) -> None:
    """Show the ingress nodes, the ACME account, and the route of the web UI."""
    session.show(session.call(api.INGRESS_STATUS), views.ingress, as_json=as_json)


@command("approve", example="encamp ingress approve edge1\nencamp ingress approve -revoke edge1")
@click.argument("node")
@option("-revoke", is_flag=True, help="Revoke the approval. The node stops Caddy, and deletes the keys.")
@with_session
def approve(session: Session, node: str, revoke: bool) -> None:
    """Let a node with `client.ingress` serve all routes. It gets the private keys of their certificates."""
    named = [each.id for each in session.call(api.INGRESS_STATUS).nodes if each.name == node]
    if len(named) > 1:
        raise InvalidInput(f"several nodes are named {node!r}; give one of their ids: {', '.join(named)}")
    try:
        session.call(api.INGRESS_APPROVE, id=named[0] if named else node, revoke=revoke)
    except NotFound:
        raise NotFound(
            f"no node {node!r} has enabled client.ingress; add "
            "`client { ingress { enabled = true } }` to its configuration, and restart its agent"
        ) from None
    session.console.line(
        f"{'Revoked the approval of' if revoke else 'Approved'} the ingress node {clean(node)}."
    )


@command("acme", example="encamp ingress acme -email ops@example.com -accept-terms")
@option("-email", default="", metavar="ADDRESS", help="The contact address of the account.")
@option(
    "-accept-terms",
    is_flag=True,
    help="Accept the authority's terms of service. Without it, their URL is shown.",
)
@option(
    "-directory",
    metavar="URL",
    help="The ACME directory. Default: the current one, or that of Let's Encrypt.",
)
@option(
    "-directory-ca",
    type=click.File("rb"),
    metavar="FILE",
    help="The root certificates of a private directory's HTTPS.",
)
@option("-resolver", default="", metavar="IP[:PORT]", help="The name server for the check before each order.")
@option("-skip-check", is_flag=True, help="Order without checking that the host name reaches this cluster.")
@option("-disable", is_flag=True, help="Stop ordering and renewing certificates.")
@with_session
def acme(
    session: Session,
    email: str,
    accept_terms: bool,
    directory: str | None,
    directory_ca: BinaryIO | None,
    resolver: str,
    skip_check: bool,
    disable: bool,
) -> None:
    """Register the account with which the leader orders the certificates of routes, or replace its settings."""
    if bool(email) == disable:
        raise InvalidInput("give either -email or -disable")
    if disable:
        session.call(api.INGRESS_ACME)
        session.console.line(
            "Certificates are no longer ordered. Those that exist are used until they expire."
        )
        return
    # keep the current directory, so that changing only -email does not switch to Let's Encrypt
    known = session.call(api.INGRESS_STATUS).acme or AcmeSettings(directory=_LETS_ENCRYPT)
    if directory and directory != known.directory:
        known = AcmeSettings(directory=directory)
    ca = text_of("the file of -directory-ca", directory_ca.read(1 << 20)) if directory_ca else known.ca
    settings = AcmeSettings(
        email=email, directory=known.directory, ca=ca, resolver=resolver, skip_check=skip_check
    )
    session.call(api.INGRESS_ACME, acme=settings, accept_terms=accept_terms, timeout_s=_REGISTER_S)
    session.console.line(
        f"Certificates are ordered from {clean(known.directory)}; `encamp route list` shows them."
    )


@command("ui", example="encamp ingress ui -allow 10.0.0.0/8 encamp.example.com\nencamp ingress ui -disable")
@click.argument("host", required=False)
@option(
    "-tls",
    default=ACME,
    metavar="acme|cluster|VARIABLE",
    help="The source of the route's certificate. Default: acme.",
)
@option(
    "-allow", multiple=True, metavar="NETWORK", help="Serve only clients in this network. Can be repeated."
)
@option("-disable", is_flag=True, help="Remove the route.")
@with_session
def ui(session: Session, host: str | None, tls: str, allow: tuple[str, ...], disable: bool) -> None:
    """Serve the web UI and the HTTP API under a host name, on all ingress nodes."""
    if bool(host) == disable:
        raise InvalidInput("give either a host name or -disable")
    session.call(api.INGRESS_UI, route=Route(host=host.lower(), tls=tls, allow=allow) if host else None)
    session.console.line(
        f"The web UI is at {_routes(session, host)[0].url}" if host else "Removed the route of the web UI."
    )


@command("ca", example="encamp ingress ca > routes.pem")
@with_session
def ca(session: Session) -> None:
    """Print the root certificate that clients must trust for routes with `tls = "cluster"`."""
    session.console.lines(session.call(api.INGRESS_ROOT).root.splitlines())
