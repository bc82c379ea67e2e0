"""`encamp alerts` and `encamp notifier`."""

from __future__ import annotations

import time
from contextlib import suppress

import click

from daemon.api import alerts as api
from daemon.cli import resources, spec_file
from daemon.cli.durations import DURATION
from daemon.cli.framework import command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import clean, many, span
from daemon.cli.views import alerts as views
from daemon.cli.with_session import with_session
from daemon.model.alert import Silence
from daemon.model.base import NS_PER_S
from daemon.model.errors import PermissionDenied

#: longer than the server waits for its helper process.
_SEND_S = 45.0


@command("list", example="encamp alerts\nencamp alerts -namespace shop -json")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List active alerts, in all namespaces that you may read, and the silences. This needs no notifier."""
    pages = list(session.pages(api.ALERT_LIST, namespace=session.settings.namespace or "*"))
    alerts, silences = [each for page in pages for each in page.alerts], pages[0].silences
    session.show(
        {"Alerts": alerts, "Silences": silences},
        views.alerts(alerts, silences, time.time_ns()),
        as_json=as_json,
    )


@command("silence", example="encamp alerts silence -for 2h node/m3\nencamp alerts silence '*/staging'")
@click.argument("pattern")
@option("-for", "duration_s", type=DURATION, default=3600.0, help="Duration of the silence. Default: 1h.")
@option("-m", "comment", default="", metavar="TEXT", help="Reason for the silence. `encamp alerts` shows it.")
@with_session
def silence(session: Session, pattern: str, duration_s: float, comment: str) -> None:
    """Silence notifications for matching alerts temporarily.

    PATTERN is the id of an alert, or a prefix up to a slash. `*` matches any text.
    """
    duration_ns = int(min(duration_s, 1e9) * NS_PER_S)
    session.call(api.ALERT_SILENCE, pattern=pattern, duration_ns=duration_ns, comment=comment)
    session.console.line(f'Silenced "{clean(pattern)}" for {span(duration_s)}.')
    covers = Silence(pattern=pattern.rstrip("/"), until_ns=0).covers
    with suppress(PermissionDenied):
        count = sum(
            covers(each.id) for page in session.pages(api.ALERT_LIST, namespace="*") for each in page.alerts
        )
        session.console.line(f"It matches {many(count, 'current alert')}.")


@command("unsilence", example="encamp alerts unsilence node/m3")
@click.argument("pattern")
@with_session
def unsilence(session: Session, pattern: str) -> None:
    """End the silence with this pattern. Conditions that still hold are then reported."""
    session.call(api.ALERT_SILENCE, pattern=pattern)
    session.console.line(f'Ended the silence of "{clean(pattern)}".')


@command("apply", example="encamp notifier apply ops.notifier.hcl")
@click.argument("file", type=click.Path(allow_dash=True))
@spec_file.json_input_option
@with_session
def apply(session: Session, file: str, is_json: bool) -> None:
    """Create or replace a notifier. `-` is stdin. `encamp help alerts` describes the file."""
    spec = spec_file.load(session.console, file, spec_file.read_notifier, is_json=is_json)
    session.call(api.NOTIFIER_PUT, notifier=spec, timeout_s=_SEND_S)
    session.console.line(
        f'Applied notifier "{spec.name}". `encamp notifier test {spec.name}` sends a test message.'
    )


@command("test", example="encamp notifier test ops")
@resources.name_argument(api.NOTIFIERS)
@with_session
def test(session: Session, name: str) -> None:
    """Send a test message from the leader, and call the heartbeat URL."""
    session.call(api.NOTIFIER_TEST, name=name, timeout_s=_SEND_S)
    session.console.line(f'Notifier "{clean(name)}" has delivered a test message.')


notifiers = resources.list_command(
    api.NOTIFIERS,
    lambda rows: views.notifiers(rows, time.time_ns()),
    "List the notifiers, and whether they work.",
)
delete = resources.delete_command(
    api.NOTIFIERS, "Delete a notifier and its undelivered messages.", example="ops"
)
