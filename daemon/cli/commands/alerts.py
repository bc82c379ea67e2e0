"""`encamp alerts` and `encamp notifier`."""

import re
import time
from contextlib import suppress
from typing import Any

import click
from msgspec.structs import replace

from daemon.api import alerts as api
from daemon.cli import resources, spec_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import clean, many, span
from daemon.cli.views import alerts as views
from daemon.model.base import NS_PER_S
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.monitoring.alert import Silence
from daemon.model.scopes import DEFAULT


@command("list", example="encamp alerts\nencamp alerts -namespace shop -json")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List active alerts, in all namespaces that you may read, and the silences. This needs no notifier."""
    pages = list(session.pages(api.ALERT_LIST, namespace=session.settings.namespace or "*"))
    alerts = [alert for page in pages for alert in page.alerts]
    silences = pages[0].silences
    session.show(
        {"Alerts": alerts, "Silences": silences},
        views.alerts(alerts, silences, time.time_ns()),
        as_json=as_json,
    )


_job_option = option(
    "-job", "job_id", default="", metavar="JOB", help="Only this job, with its launches and routes."
)
_node_option = option(
    "-node", default="", metavar="NAME", help="Only this machine, as a node and as a server."
)


@command(
    "silence", example="encamp alerts silence -for 2h -node m3\nencamp alerts silence -namespace staging"
)
@click.argument("pattern", default="")
@_job_option
@_node_option
@duration_option("-for", "Duration of the silence. Default: 1h.", default_s=3600.0, to="duration_s")
@option("-m", "comment", default="", metavar="TEXT", help="Reason for the silence. `encamp alerts` shows it.")
@with_session
def silence(session: Session, pattern: str, job_id: str, node: str, duration_s: float, comment: str) -> None:
    """Silence notifications for matching alerts temporarily.

    PATTERN is the id of an alert, or a prefix up to a slash. `*` matches any text. Without it, -job and -node, the
    silence covers the namespace.
    """
    duration_ns = int(min(duration_s, 1e9) * NS_PER_S)
    row = _put_silence(session, _selection(session, pattern, job_id, node), duration_ns, comment)
    session.console.line(f'Silenced "{clean(row.key)}" for {span(duration_s)}.')
    with suppress(PermissionDenied):
        pages = session.pages(api.ALERT_LIST, namespace="*")
        count = sum(row.covers(each) for page in pages for each in page.alerts)
        session.console.line(f"It matches {many(count, 'current alert')}.")
    is_bare_name = re.fullmatch(r"\*/[^/*]+", row.pattern)  # such as */web
    if is_bare_name and not row.namespace:
        session.console.warn(
            "this pattern matches all that has the name; -namespace, -job and -node are exact"
        )


@command("unsilence", example="encamp alerts unsilence -node m3")
@click.argument("pattern", default="")
@_job_option
@_node_option
@with_session
def unsilence(session: Session, pattern: str, job_id: str, node: str) -> None:
    """End the silence with this pattern and these selectors. Conditions that still hold are then reported."""
    row = _selection(session, pattern, job_id, node)
    try:
        row = _put_silence(session, row, 0, "")
    except NotFound:
        if row.namespace or not session.namespace or node:
            raise
        # a silence that was created without an operator's rights is stored with its namespace
        row = _put_silence(session, replace(row, namespace=session.namespace), 0, "")
    session.console.line(f'Ended the silence of "{clean(row.key)}".')


def _selection(session: Session, pattern: str, job_id: str, node: str) -> Silence:
    """A silence with the pattern and selectors of the command line, and no end time yet.

    It is limited to the session's namespace if a job is given, or neither a pattern nor a node.
    """
    if not (pattern or job_id or node or session.namespace):
        raise InvalidInput("say which alerts are meant, with a pattern, -namespace, -job or -node")
    namespace = ""
    if job_id or not (pattern or node):
        namespace = session.namespace or DEFAULT
    return Silence(
        pattern=pattern.rstrip("/") or pattern or "*",
        until_ns=0,
        namespace=namespace,
        job_id=job_id,
        node=node,
    )


def _put_silence(session: Session, row: Silence, duration_ns: int, comment: str) -> Silence:
    """Store a silence, or end it if `duration_ns` is 0. Returns the silence with its effective namespace.

    If the caller lacks an operator's rights, the silence is limited to the caller's namespace.
    """
    fields: dict[str, Any] = {
        "pattern": row.pattern,
        "job_id": row.job_id,
        "duration_ns": duration_ns,
        "comment": comment,
    }
    try:
        session.call(api.ALERT_SILENCE, in_namespace=bool(row.namespace), node=row.node, **fields)
    except PermissionDenied:
        if row.node or not (row.namespace or session.namespace):
            raise
        session.call(api.ALERT_SILENCE_OWN, **fields)
        return replace(row, namespace=row.namespace or session.namespace)
    return row


@command("dismiss", example="encamp alerts dismiss m3\nencamp alerts dismiss 'spot-*'")
@click.argument("node")
@with_session
def dismiss(session: Session, node: str) -> None:
    """End the alert of a lost node that is gone for good.

    NODE is its name, in which `*` matches any text, or its id. If it returns after all, its next loss is reported.
    """
    session.call(api.ALERT_DISMISS, node=node)
    session.console.line(f'Dismissed the loss of "{clean(node)}".')


@command("apply", example="encamp notifier apply ops.notifier.hcl")
@click.argument("file", type=click.Path(allow_dash=True))
@spec_file.json_input_option
@with_session
def apply(session: Session, file: str, is_json: bool) -> None:
    """Create or replace a notifier. `-` is stdin. `encamp help alerts` describes the file."""
    spec = spec_file.load(session.console, file, spec_file.read_notifier, is_json=is_json)
    session.call(api.NOTIFIER_PUT, notifier=spec, timeout_s=resources.NOTIFIER_S)
    session.console.line(
        f'Applied notifier "{spec.name}". `encamp notifier test {spec.name}` sends a test message.'
    )


@command("test", example="encamp notifier test ops")
@resources.name_argument(api.NOTIFIERS)
@with_session
def test(session: Session, name: str) -> None:
    """Send a test message from the leader, and call the heartbeat URL."""
    session.call(api.NOTIFIER_TEST, name=name, timeout_s=resources.NOTIFIER_S)
    session.console.line(f'Notifier "{clean(name)}" has delivered a test message.')


notifiers = resources.list_command(
    api.NOTIFIERS,
    lambda rows: views.NOTIFIERS.report(rows, time.time_ns()),
    "List the notifiers, and whether they work.",
)
delete = resources.delete_command(
    api.NOTIFIERS, "Delete a notifier and its undelivered messages.", example="ops"
)
