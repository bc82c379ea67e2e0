"""Decides from the reports of the ingress nodes which routes are failing. Pure.

Theory: there are two kinds of evidence: the share of finished requests that have failed, and probes without a
response. The nodes report only fresh evidence, so a failure ends when none of them has any. Its beginning and its end
are written to the log, so that every server knows of it.
"""

from collections.abc import Sequence

from daemon.model.base import NS_PER_S
from daemon.model.networking.addresses import host_port
from daemon.model.networking.ingress import ErrorRate, IngressReport, ProbeResult, RouteFailure, keep_failing
from daemon.model.networking.route import Route
from daemon.model.releases.responses import CriticalErrors
from daemon.server.controllers.ingress.backends import Backend

#: a route with this share of errors is unavailable.
_TOTAL_SHARE = 0.9
#: the stored share is updated this often.
_UPDATE_NS = 60 * NS_PER_S


def error_share(route_id: str, reports: Sequence[IngressReport]) -> float:
    """The share of errors among the route's recent requests on all ingress nodes."""
    rates = _rates(route_id, reports)
    return sum(rate.errors for rate in rates) / max(1, sum(rate.requests for rate in rates))


def failed_probes(backend: Backend, report: IngressReport) -> dict[str, ProbeResult]:
    """By address, the route's instances from which this ingress node has long had no response."""
    results = report.failed_probes.get(backend.claim.route.id)
    if not results:
        return {}
    addresses = (host_port(instance.address, instance.port) for instance in backend.upstreams)
    return {address: results[address] for address in addresses if address in results}


def current_failure(
    backend: Backend, reports: Sequence[IngressReport], stored: RouteFailure | None, now_ns: int
) -> RouteFailure | None:
    """The failure of a route now; None if it works. It is `stored` itself while that needs no update."""
    if not backend.upstreams:
        return None  # its job is missing all instances, which says more
    route_id = backend.claim.route.id
    failure = _errors(backend.claim.route, reports, now_ns)
    if hangs(backend, reports):
        text = (
            f"the instances of {route_id} accept connections, but none responds to a probe, "
            "as in a deadlock or when long requests occupy all workers"
        )
        failure = RouteFailure(text=text, is_total=True, time_ns=now_ns)
    if failure is None or stored is None:
        return failure
    has_become_total = failure.is_total and not stored.is_total
    return failure if has_become_total or now_ns >= stored.time_ns + _UPDATE_NS else stored


def critical_errors(backend: Backend, reports: Sequence[IngressReport], now_ns: int) -> CriticalErrors | None:
    """The errors for which the route's alert is critical; None if it has none."""
    route = backend.claim.route
    failure = _errors(route, reports, now_ns)
    ages_s = [age_s for rate in _rates(route.id, reports) for age_s in rate.error_ages_s]
    if failure is None or not failure.is_total or not ages_s:
        return None
    return CriticalErrors(route.id, backend.claim.group, failure.text, now_ns - int(min(ages_s) * NS_PER_S))


def hangs(backend: Backend, reports: Sequence[IngressReport]) -> bool:
    """Whether an ingress node can connect to all instances of a route, and gets a response from none."""
    results = (list(failed_probes(backend, report).values()) for report in reports)
    return any(of_node.count(ProbeResult.TIMED_OUT) == len(backend.upstreams) for of_node in results)


def hanging_instances(backend: Backend, reports: Sequence[IngressReport]) -> list[str]:
    """The addresses of the instances that hang while others respond."""
    addresses = {
        address
        for report in reports
        for address, result in failed_probes(backend, report).items()
        if result is ProbeResult.TIMED_OUT
    }
    return sorted(addresses) if addresses and not hangs(backend, reports) else []


def _errors(route: Route, reports: Sequence[IngressReport], now_ns: int) -> RouteFailure | None:
    rates = _rates(route.id, reports)
    # DNS may spread the few requests of a quiet route over all ingress nodes
    if not any(rate.is_failing for rate in rates) and not keep_failing(rates, route.max_error_percent):
        return None
    share = error_share(route.id, reports)
    text = f"{share:.0%} of the requests for {route.id} fail"
    if cause := next((rate.cause for rate in rates if rate.cause), ""):
        text += f" ({cause[:200]})"
    return RouteFailure(text=text, is_total=share >= _TOTAL_SHARE, time_ns=now_ns)


def _rates(route_id: str, reports: Sequence[IngressReport]) -> list[ErrorRate]:
    return [report.error_rates[route_id] for report in reports if route_id in report.error_rates]
