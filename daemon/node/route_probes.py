"""Sends the probes of suspected routes, on the way that Caddy takes to their instances."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.ingress.error_rates import QUICK_US
from daemon.ingress.suspicion import Suspicion, Symptom
from daemon.ingress.table import Report, Table
from daemon.model.ingress import ErrorRate, Frontend, Requests

_INSTANCES_MAX, _ROUTES_MAX = 3, 100
_IDLE_S, _TICK_S = 3600.0, 1.0


class RouteProbes:
    """Owned by `NodeIngress`."""

    def __init__(self, table: Callable[[], Table]) -> None:
        self._table = table
        self._suspicions: dict[str, Suspicion] = {}
        #: the routes whose failure a probe has ended, and that have had no request since.
        self._recovered: set[str] = set()
        self._running: set[str] = set()
        self._suspected = Signal()

    def observe(self, report: Report) -> None:
        """Take the requests since the last report."""
        table = self._table()
        before, self._suspicions = self._suspicions, {}
        succeeded = set(report.succeeded)
        asked = set(report.asked_pools)
        for frontend in table.config.frontends:
            id_ = frontend.route.id
            # a route without instances is known to fail
            if frontend.transport.is_http2 or not table.pools.get(frontend.pool):
                continue
            suspicion = before.get(id_)
            if suspicion is not None and _is_over(suspicion, id_, report, has_success=id_ in succeeded):
                suspicion = None
            symptom = _symptom(id_, report, has_arrivals=frontend.pool in asked)
            if symptom is not None:
                suspicion = suspicion or Suspicion(symptom, asyncio.get_running_loop().time())
                suspicion.symptom = max(suspicion.symptom, symptom)
                self._suspected.notify()
            if suspicion is not None:
                self._suspicions[id_] = suspicion
        self._recovered &= {frontend.route.id for frontend in table.config.frontends} - succeeded

    def corrected(self, route_id: str, rate: ErrorRate) -> ErrorRate:
        """`rate` is by the requests of clients. If those keep failing, a good probe proves nothing."""
        suspicion = self._suspicions.get(route_id)
        is_total = rate.is_failing and rate.errors == rate.requests
        if suspicion is not None and suspicion.failure is not None and not is_total:
            return suspicion.failure
        if route_id in self._recovered and not rate.is_failing:
            return ErrorRate(requests=1, has_success=True)
        return rate

    async def run(self) -> None:
        """Runs for ever."""
        async with Scope("route probes") as scope:
            while True:
                if not self._suspicions:
                    await self._suspected.wait_past(self._suspected.value, _IDLE_S)
                await asyncio.sleep(_TICK_S)
                for frontend in self._due()[: _ROUTES_MAX - len(self._running)]:
                    self._running.add(frontend.route.id)
                    scope.spawn(self._probe(frontend, self._suspicions[frontend.route.id]), "probe")

    def _due(self) -> list[Frontend]:
        now_s = asyncio.get_running_loop().time()
        due_s = {
            id_: suspicion.due_s
            for id_, suspicion in self._suspicions.items()
            if suspicion.due_s <= now_s and id_ not in self._running
        }
        frontends = (frontend for frontend in self._table().config.frontends if frontend.route.id in due_s)
        return sorted(frontends, key=lambda frontend: due_s[frontend.route.id])

    async def _probe(self, frontend: Frontend, suspicion: Suspicion) -> None:
        from daemon.ingress.probe import status_of  # a node without failing routes needs no HTTP client

        table = self._table()
        began_s = asyncio.get_running_loop().time()
        method = suspicion.method
        pool = table.pools.get(frontend.pool, ())
        instances = random.sample(pool, min(len(pool), _INSTANCES_MAX))
        try:
            statuses = await asyncio.gather(
                *(status_of(instance, method, frontend, table.config) for instance in instances)
            )
        finally:
            self._running.discard(frontend.route.id)
        had_failed = suspicion.failure is not None
        if statuses:
            suspicion.note_probes(began_s, method, statuses)
        if had_failed and suspicion.failure is None:
            self._recovered.add(frontend.route.id)


def _ended(route_id: str, report: Report) -> int:
    return report.requests.get(route_id, Requests()).total - report.unforwarded.get(route_id, 0)


def _is_over(suspicion: Suspicion, route_id: str, report: Report, *, has_success: bool) -> bool:
    if has_success or suspicion.is_refuted:
        return True
    failed = report.requests.get(route_id, Requests()).errors + report.abandoned.get(route_id, 0)
    is_only_open = suspicion.symptom is Symptom.OPEN_REQUEST and suspicion.failure is None
    return is_only_open and _ended(route_id, report) > failed


def _symptom(route_id: str, report: Report, *, has_arrivals: bool) -> Symptom | None:
    requests = report.requests.get(route_id, Requests())
    if route_id in report.missing_pages:
        return Symptom.MISSING_PAGE
    if requests.errors and _ended(route_id, report):
        return Symptom.FAILED_REQUEST
    if route_id in report.abandoned:
        return Symptom.OPEN_REQUEST
    # the client of a long poll sends the next one at once
    if has_arrivals and (not _ended(route_id, report) or requests.slowest_us >= QUICK_US):
        return Symptom.OPEN_REQUEST
    return None
