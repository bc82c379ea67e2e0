"""Views of routes and ingress nodes. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from daemon.api.ingress import IngressStatusResponse, RouteStatus, RouteUsageResponse
from daemon.cli.chart import Value, chart
from daemon.cli.text import (
    Cell,
    Drawing,
    Report,
    Spans,
    clean,
    iso,
    pairs,
    section,
    short,
    span,
    status,
    table,
    title,
)
from daemon.cli.views.usage import missing
from daemon.model.base import NS_PER_S
from daemon.model.usage import Window

_COLUMNS = ("URL", "Job", "Status", "Instances", "Requests/s", "Certificate", "Errors")
_NO_ROUTES = "No job has a route; see `encamp help https`"


def _job(found: RouteStatus) -> str:
    if not found.job_id:
        return "(web UI)"
    return found.job_id if found.namespace == "default" else f"{found.job_id}@{found.namespace}"


def certificate(found: RouteStatus, now_ns: int) -> str:
    if found.certificate is None or not found.certificate.source:
        return "none"
    left_s = found.certificate.expires - now_ns // NS_PER_S
    return f"{found.certificate.source}, " + (f"{span(left_s)} left" if left_s > 0 else "expired")


def _cells(found: RouteStatus, now_ns: int) -> list[Cell]:
    instances = "redirect" if found.redirect_to else str(found.instances)
    return [
        found.url,
        _job(found),
        status(found.status),
        instances,
        f"{found.requests_per_second:g}",
        certificate(found, now_ns),
        f"{found.error_percent:g}%",
    ]


def routes(found: Sequence[RouteStatus], now_ns: int) -> Report:
    if not found:
        return [_NO_ROUTES]
    hint = (
        ["", "`encamp route status HOST` explains the problems."]
        if any(each.problems for each in found)
        else []
    )
    return [*table(_COLUMNS, [_cells(each, now_ns) for each in found]), *hint]


def route(found: RouteStatus, now_ns: int) -> Report:
    at_ns = found.certificate.next_attempt * NS_PER_S if found.certificate else 0
    more = [
        (
            "Next Attempt" if found.certificate and found.certificate.problem else "Renewal",
            iso(at_ns) if at_ns else "",
        ),
        ("Service", found.service),
        ("Redirects To", found.redirect_to),
        ("Allow", ", ".join(found.route.allow)),
        ("Sticky", found.route.sticky),
        ("Basic Auth", found.route.basic_auth),
    ]
    return [
        *pairs([*zip(_COLUMNS, _cells(found, now_ns), strict=True), *(each for each in more if each[1])]),
        *section("Problems", list(map(clean, found.problems))),
        *section("Recent Errors", list(map(clean, found.errors))),
    ]


def usage(found: RouteUsageResponse, width: int) -> Report:
    report, points = missing(found.missing), found.points
    period = f"{iso(found.since * NS_PER_S)} to {iso(found.until * NS_PER_S)}"
    if not (count := sum(each.count for each in points)):
        return [*report, f"No requests from {period}"]
    failed = sum(each.count * each.errors / each.requests for each in points if each.requests)
    latency = sum(each.count * each.latency for each in points) / count
    slowest = max(each.latency_peak for each in points)
    report.append(f"{period}, in steps of {span(found.step)}")
    for name, legend, unit, style in (
        ("Requests", f"{count:,} in total", "{:.4g}/s", "cyan"),
        ("Errors", f"{failed:,.0f} with a 5xx status ({failed / count:.1%})", "{:.3g}/s", "red"),
        ("Latency", f"avg {latency:.1f} ms, slowest {slowest:.0f} ms", "{:.1f} ms", "magenta"),
    ):
        values = [Value(each.time, value, value) for each in points if (value := getattr(each, name.lower()))]
        draw = partial(chart, values, Window(found.since, found.until, found.step), (), unit.format, style)
        report += ["", Spans(title(name), f"  {legend}"), *([Drawing(draw, width)] if values else [])]
    return report


def ingress(found: IngressStatusResponse) -> Report:
    rows: list[list[Cell]] = [
        [
            *(short(each.id), each.name, each.address),
            f"{each.http_port}, {each.https_port}" if each.http_port else "",
            each.problem or status("ready" if each.current else "pending"),
        ]
        for each in found.nodes
    ]
    account = (
        f"{found.acme.email} at {found.acme.directory}" if found.acme else "none; see `encamp ingress acme`"
    )
    nodes = (
        table(("ID", "Name", "Address", "Ports", "Status"), rows)
        if rows
        else ["None; see `encamp help https`"]
    )
    return [
        *pairs([("ACME Account", account), ("Web UI", found.ui.host if found.ui else "no route")]),
        *section("Ingress Nodes", nodes),
    ]
