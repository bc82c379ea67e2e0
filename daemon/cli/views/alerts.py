"""Alerts, silences and notifiers. Pure."""

import shlex
from collections.abc import Sequence

from daemon.api.alerts import ALERT_LIST, NOTIFIER_LIST
from daemon.cli.terminal.text import Cell, Report, Styled, age, clean, iso, job_name, section, span, table
from daemon.cli.views.listing import Field, Listing
from daemon.model.monitoring.alert import KINDS, Alert, NotifierStatus, Silence

_DETAILS_MAX = 20
_STYLES = {"critical": "red", "warning": "yellow", "silenced": "dim"}


def severity(alert: Alert) -> str:
    if alert.silenced_until_ns:
        return "silenced"
    return "critical" if alert.critical else "warning"


def _status(alert: Alert, now_ns: int) -> Cell:
    word = severity(alert)
    return Styled(word, _STYLES[word])


def _since(alert: Alert, now_ns: int) -> str:
    return age(alert.since_ns, now_ns) or "-"


def _summary(alert: Alert, now_ns: int) -> str:
    """An effect is marked as a branch of its cause, which is listed above it."""
    return ("└ " if alert.cause else "") + clean(alert.summary)


def _identify(alert: Alert) -> dict[str, str]:
    cause = [f"It follows from {alert.cause}."] if alert.cause else []
    return {
        "id": alert.id,
        "job": alert.job_id,
        "namespace": alert.namespace,
        "node": alert.node_id,
        "text": "\n".join(map(clean, (alert.summary, *alert.details, *cause))),
    }


ALERTS: Listing[Alert] = Listing(
    name="alerts",
    plural="alerts",
    operation=ALERT_LIST,
    fields=(
        Field("ID", lambda alert, now_ns: clean(alert.id), width=36, rank=1),
        Field("Status", _status, width=8),
        Field("Since", _since, width=9, sort_key=lambda alert: alert.since_ns),
        Field("Summary", _summary, width=36, grows=True),
    ),
    identify=_identify,
)


def alerts(current: Sequence[Alert], silences: Sequence[Silence], now_ns: int) -> Report:
    """The alerts, then the silences."""
    report = ALERTS.report(current, now_ns)
    details = [clean(f"{alert.id}: {line}") for alert in current for line in alert.details]
    report += section("Details", details[:_DETAILS_MAX])
    if (first := next((alert for alert in current if alert.job_id), None)) is not None:
        job = shlex.quote(job_name(first.job_id, first.namespace, is_qualified=first.namespace != "default"))
        report += ["", clean(f"`encamp job why {job}` explains the alerts of that job.")]
    if silences:
        rows = [[silence.key, iso(silence.until_ns), silence.author, silence.comment] for silence in silences]
        report += section("Silences", table(["Pattern", "Until", "By", "Comment"], rows))
    return report


def _events(notifier: NotifierStatus, now_ns: int) -> str:
    return "all" if set(notifier.events) >= set(KINDS) else ",".join(notifier.events)


def _delay(notifier: NotifierStatus, now_ns: int) -> str:
    return span(notifier.after_ns / 1e9)


def _queued(notifier: NotifierStatus, now_ns: int) -> str:
    if notifier.dropped:
        return f"{notifier.queued} ({notifier.dropped} dropped)"
    return str(notifier.queued)


def _last_message(notifier: NotifierStatus, now_ns: int) -> str:
    return age(notifier.delivered_ns, now_ns) or "never"


def _delivery(notifier: NotifierStatus, now_ns: int) -> Cell:
    if notifier.problem:
        return Styled(f"failing: {clean(notifier.problem)}", "red")
    return Styled("ok", "green")


NOTIFIERS: Listing[NotifierStatus] = Listing(
    name="notifiers",
    plural="notifiers",
    operation=NOTIFIER_LIST,
    fields=(
        Field("Name", lambda notifier, now_ns: notifier.name, width=16),
        Field("Events", _events, width=16, rank=1),
        Field(
            "Namespaces", lambda notifier, now_ns: ",".join(notifier.namespaces) or "all", width=16, rank=2
        ),
        Field("After", _delay, width=6, rank=2, sort_key=lambda notifier: notifier.after_ns),
        Field("Queued", _queued, width=8, sort_key=lambda notifier: notifier.queued),
        Field("Last Message", _last_message, width=12, sort_key=lambda notifier: notifier.delivered_ns),
        Field("Status", _delivery, width=20, grows=True),
    ),
    identify=lambda notifier: {"id": notifier.name},
    empty="No notifiers; `encamp help alerts` shows how to add one",
)
