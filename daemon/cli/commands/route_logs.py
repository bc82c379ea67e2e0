"""`encamp route logs`: the latest requests for a host name, from all ingress nodes."""

from collections.abc import Sequence
from functools import partial
from time import sleep

import click

from daemon.api.route_logs import ROUTE_LOGS, RouteLogsResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.logs.merged import timestamp
from daemon.cli.outage import insist
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import Spans, Styled, clean, many
from daemon.model.networking.route_log import REQUESTS_MAX, LoggedRequest

POLL_S = 1.0
#: with -f, the servers may be unavailable for this long, as during an election.
_OUTAGE_S = 30.0
#: by the first digit of a status.
_STYLES = {2: "green", 4: "yellow", 5: "red"}


@command(
    "logs", example="encamp route logs -f shop.example.com\nencamp route logs -n 500 shop.example.com/api"
)
@click.argument("url", metavar="HOST[/PATH]")
@option("-f", "follow", is_flag=True, help="Continue to print new requests.")
@option(
    "-n",
    "count",
    type=click.IntRange(0, REQUESTS_MAX),
    default=100,
    help="Print the last N requests. Default: 100.",
)
@json_option
@with_session
def logs(session: Session, url: str, follow: bool, count: int, as_json: bool) -> int:
    """Show the latest requests for a host name: time, ingress node, client, status, duration, method and path.

    With a path, it shows the requests of the route that serves it. It shows only the routes of namespaces in which you
    may read logs, and neither query strings nor headers. -json prints one object on each line.

    If an ingress node cannot be asked, it shows the rest and exits 1. With -f, it goes on asking.
    """
    address, slash, path = url.rpartition("://")[2].partition("/")
    ask = partial(
        session.call,
        ROUTE_LOGS,
        host=address.partition(":")[0].lower(),
        path=slash + path.partition("?")[0],
        namespace=session.settings.namespace or "*",
    )
    console = session.console
    answer = ask(limit=count)
    _report_nodes(console, RouteLogsResponse(), answer)
    _print(console, answer.requests, as_json=as_json)
    if not follow:
        if count and not (answer.requests or answer.missing):
            console.note("The ingress nodes have logged no request for it yet.")
        return 1 if answer.missing else 0
    while True:
        sleep(POLL_S)
        before = answer
        answer = insist(
            partial(ask, cursor=before.cursor),
            _OUTAGE_S,
            on_outage=lambda error: console.warn(f"{error.message}; retrying"),
        )
        _report_nodes(console, before, answer)
        if answer.skipped:
            console.warn(f"gap: {many(answer.skipped, 'request')} came too fast to be shown")
        _print(console, answer.requests, as_json=as_json)


def _report_nodes(console: Console, before: RouteLogsResponse, answer: RouteLogsResponse) -> None:
    """Say which ingress nodes have dropped out since the previous response, and which are back."""
    missing_before = {node.id for node in before.missing}
    missing_now = {node.id for node in answer.missing}
    for node in answer.missing:
        if node.id not in missing_before:
            console.warn(clean(f"the requests of ingress node {node.name} are missing: {node.reason}"))
    for node in before.missing:
        if node.id not in missing_now:
            console.note(clean(f"The requests of ingress node {node.name} are no longer missing."))


def _print(console: Console, requests: Sequence[LoggedRequest], *, as_json: bool) -> None:
    if as_json:
        for request in requests:
            console.json(request, indent=0)
    else:
        console.lines(map(_line, requests))
    console.flush()


def _line(request: LoggedRequest) -> Spans:
    return Spans(
        clean(f"{timestamp(request.time_ns)} {request.node} {request.client or '-'} "),
        Styled(str(request.status or "-"), _STYLES.get(request.status // 100, "")),
        clean(f" {request.duration_ns / 1e6:.1f}ms {request.method} {request.path}"),
    )
