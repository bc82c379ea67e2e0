"""Views of routes and ingress nodes. Pure."""

from collections.abc import Sequence
from functools import partial

from daemon.api.ingress import ROUTE_LIST, IngressStatusResponse, RouteStatus, RouteUsageResponse
from daemon.cli.terminal.chart import Value, chart
from daemon.cli.terminal.text import (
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
from daemon.cli.views.listing import Field, Listing
from daemon.cli.views.usage import missing
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.usage import Window


def _job(route: RouteStatus, now_ns: int) -> str:
    if not route.job_id:
        return "(web UI)"
    return route.job_id if route.namespace == "default" else f"{route.job_id}@{route.namespace}"


def _status(route: RouteStatus, now_ns: int) -> Cell:
    return status("maintenance" if route.in_maintenance and route.status == "ready" else route.status)


def _instances(route: RouteStatus, now_ns: int) -> str:
    return "redirect" if route.redirect_to else str(route.instances)


def _requests(route: RouteStatus, now_ns: int) -> str:
    return f"{route.requests_per_second:g}"


def _errors(route: RouteStatus, now_ns: int) -> str:
    return f"{route.error_percent:g}%"


def _certificate(route: RouteStatus, now_ns: int) -> str:
    if route.certificate is None or not route.certificate.source:
        return "none"
    left_s = route.certificate.expires - now_ns // NS_PER_S
    validity = f"{span(left_s)} left" if left_s > 0 else "expired"
    return f"{route.certificate.source}, {validity}"


ROUTES: Listing[RouteStatus] = Listing(
    name="routes",
    plural="routes",
    operation=ROUTE_LIST,
    fields=(
        Field("URL", lambda route, now_ns: route.url, width=26, grows=True),
        Field("Job", _job, width=16),
        Field("Status", _status, width=12),
        Field("Instances", _instances, width=9, rank=1, sort_key=lambda route: route.instances),
        Field("Requests/s", _requests, width=10, sort_key=lambda route: route.requests_per_second),
        Field("Certificate", _certificate, width=24, rank=1),
        Field("Errors", _errors, width=6, sort_key=lambda route: route.error_percent),
    ),
    identify=lambda route: {"id": route.id, "url": route.url, "namespace": route.namespace},
    empty="No job has a route; see `encamp help https`",
)


def routes(listed: Sequence[RouteStatus], now_ns: int) -> Report:
    report = ROUTES.report(listed, now_ns)
    if any(route.problems for route in listed):
        report += ["", "`encamp route status HOST` explains the problems."]
    return report


def route(shown: RouteStatus, now_ns: int) -> Report:
    facts = [(field.title, field.cell(shown, now_ns)) for field in ROUTES.fields]
    if shown.certificate and shown.certificate.next_attempt:
        label = "Next Attempt" if shown.certificate.problem else "Renewal"
        facts.append((label, iso(shown.certificate.next_attempt * NS_PER_S)))
    optional = {
        "Service": shown.service,
        "Redirects To": shown.redirect_to,
        "Allow": ", ".join(shown.route.allow),
        "Sticky": shown.route.sticky,
        "Basic Auth": shown.route.basic_auth,
    }
    facts += [(label, value) for label, value in optional.items() if value]
    return [
        *pairs(facts),
        *section("Problems", list(map(clean, shown.problems))),
        *section("Recent Errors", list(map(clean, shown.errors))),
    ]


def usage(found: RouteUsageResponse, width: int) -> Report:
    report = missing(found.missing)
    points = found.points
    period = f"{iso(found.since * NS_PER_S)} to {iso(found.until * NS_PER_S)}"
    if not (count := sum(each.count for each in points)):
        return [*report, f"No requests from {period}"]
    # `errors` and `requests` are rates, whereas `count` is the number of requests in a step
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
        report += ["", Spans(title(name), f"  {legend}")]
        if values:
            report.append(Drawing(draw, width))
    return report


def ingress(found: IngressStatusResponse) -> Report:
    rows: list[list[Cell]] = [
        [
            short(each.id),
            each.name,
            each.address,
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
