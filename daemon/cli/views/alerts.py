"""Alerts, silences and notifiers. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from daemon.cli.text import Cell, Report, Styled, age, clean, iso, section, span, table
from daemon.model.alert import KINDS, Alert, NotifierStatus, Silence

_DETAILS_MAX = 20
STYLES = {"critical": "red", "warning": "yellow", "silenced": "dim"}


def severity(alert: Alert) -> str:
    """One of STYLES."""
    return "silenced" if alert.silenced_until_ns else "critical" if alert.critical else "warning"


def alerts(found: Sequence[Alert], silences: Sequence[Silence], now_ns: int) -> Report:
    """The alerts, then the silences."""
    rows: list[list[Cell]] = [
        [
            clean(each.id),
            Styled(severity(each), STYLES[severity(each)]),
            age(each.since_ns, now_ns) or "-",
            clean(each.summary),
        ]
        for each in found
    ]
    report: Report = table(["ID", "Status", "Since", "Summary"], rows) if rows else ["No alerts"]
    details = [clean(f"{each.id}: {line}") for each in found for line in each.details]
    report += section("Details", details[:_DETAILS_MAX])
    if any(each.job_id for each in found):
        report += ["", "`encamp job why JOB` explains the alerts of a job."]
    if rows := [
        [clean(each.key), iso(each.until_ns), clean(each.author), clean(each.comment)] for each in silences
    ]:
        report += section("Silences", table(["Pattern", "Until", "By", "Comment"], rows))
    return report


def notifiers(found: Sequence[NotifierStatus], now_ns: int) -> Report:
    """One row for each."""
    rows: list[list[Cell]] = [
        [
            each.name,
            "all" if set(each.events) >= set(KINDS) else ",".join(each.events),
            ",".join(each.namespaces) or "all",
            span(each.after_ns / 1e9),
            f"{each.queued} ({each.dropped} dropped)" if each.dropped else str(each.queued),
            age(each.delivered_ns, now_ns) or "never",
            Styled(f"failing: {clean(each.problem)}", "red") if each.problem else Styled("ok", "green"),
        ]
        for each in found
    ]
    header = ["Name", "Events", "Namespaces", "After", "Queued", "Last Message", "Status"]
    return table(header, rows) if rows else ["No notifiers; `encamp help alerts` shows how to add one"]
