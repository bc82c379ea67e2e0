"""Decides from the reports of the ingress nodes which routes are failing. Pure.

Theory: only the beginning and the end of a failure are written to the log, so that every server and the next leader
know of it. An end needs evidence, which the silence of an ingress node is not.
"""

from __future__ import annotations

from collections.abc import Sequence

from daemon.model.base import NS_PER_S
from daemon.model.ingress import ErrorRate, IngressReport, RouteFailure
from daemon.server.controllers.ingress.backends import Backend

#: a route with this share of errors is unavailable.
_TOTAL_SHARE = 0.9
#: the stored share is updated this often, and a failure is forgotten after so long without a report of it.
_UPDATE_NS, _KEPT_NS = 60 * NS_PER_S, 1800 * NS_PER_S
_INSTANCES_MAX = 20
#: an older error of Caddy is not the cause.
_CAUSE_S = 30


def error_share(route_id: str, reports: Sequence[IngressReport]) -> float:
    """The share of errors among the route's recent requests on all ingress nodes."""
    rates = _rates(route_id, reports)
    if any(rate.cause for rate in rates):
        # other nodes may have had no request since the route has failed
        rates = [rate for rate in rates if not rate.is_stale]
    return sum(rate.errors for rate in rates) / max(1, sum(rate.requests for rate in rates))


def current_failure(
    backend: Backend,
    reports: Sequence[IngressReport],
    stored: RouteFailure | None,
    job_version: int,
    is_deploying: bool,
    now_ns: int,
) -> RouteFailure | None:
    """The failure of a route now; None if it works. It is `stored` itself while that needs no update."""
    route_id = backend.claim.route.id
    rates = _rates(route_id, reports)
    is_failing = bool(backend.upstreams) and any(rate.is_failing for rate in rates)
    if not (is_failing or stored):
        return None
    instances = [f"{each.address}:{each.port}" for each in backend.upstreams]
    if stored is not None and not is_failing:
        has_recovered = any(rate.has_success and rate.errors < rate.requests for rate in rates)
        # without traffic no success is seen, so the failure also ends when a new version has replaced all instances
        is_replaced = job_version != stored.job_version and set(instances).isdisjoint(stored.instances)
        is_corrected = is_replaced and not is_deploying and not any(rate.errors for rate in rates)
        has_expired = now_ns > stored.time_ns + _KEPT_NS
        if has_recovered or is_corrected or has_expired:
            return None
        return stored
    share = error_share(route_id, reports)
    is_total = share >= _TOTAL_SHARE
    if stored is not None:
        has_become_total = is_total and not stored.is_total
        if now_ns < stored.time_ns + _UPDATE_NS and not has_become_total:
            return stored
        if not set(instances).isdisjoint(stored.instances):
            # failing instances remain, so the failure is not attributed to a newer version, which may be the fix
            job_version = stored.job_version
    return RouteFailure(
        text=f"{share:.0%} of the requests for {route_id} fail ({_cause(route_id, reports)})",
        is_total=is_total,
        time_ns=now_ns,
        job_version=job_version,
        instances=tuple(instances[:_INSTANCES_MAX]),
    )


def _cause(route_id: str, reports: Sequence[IngressReport]) -> str:
    if any(rate.hangs for rate in _rates(route_id, reports)):
        return "they are waiting, and none of them gets a response"
    for report in reports:
        # ingress nodes report their last error as "<seconds> s ago, <error>"
        age_s, _, error = report.errors.get(route_id, "").partition(" s ago, ")
        if age_s.isdecimal() and float(age_s) < _CAUSE_S and "no upstreams" not in error:
            return error[:200]
    return next(
        (rate.cause for rate in _rates(route_id, reports) if rate.cause),
        "they get a 5xx status, or no response",
    )


def _rates(route_id: str, reports: Sequence[IngressReport]) -> list[ErrorRate]:
    return [report.error_rates[route_id] for report in reports if route_id in report.error_rates]
