"""Sends the probes of suspected routes, on the way that Caddy takes to their instances."""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import Callable
from contextlib import aclosing, suppress

import h11

import encamp
from daemon.aio.http_client import read_response
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.ingress.error_rates import QUICK_US
from daemon.ingress.suspicion import INTERVAL_S, Suspicion, Symptom
from daemon.ingress.table import Report, Table
from daemon.model.ingress import ErrorRate, Frontend, IngressConfig, Requests, Upstream
from daemon.model.route import NO_TLS
from plugins.tls import client_context, load_key_pair

_INSTANCES_MAX, _ROUTES_MAX = 3, 100
_HEADERS_MAX = 1 << 20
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


async def status_of(instance: Upstream, method: str, frontend: Frontend, config: IngressConfig) -> int | None:
    """The status for the route's own path; None if there is no response in time."""
    route = frontend.route
    headers = {
        "Host": route.host,
        "User-Agent": f"encamp/{encamp.__version__} (route probe)",
        "X-Forwarded-Proto": "http" if route.tls == NO_TLS else "https",
        "Connection": "close",
    }
    with suppress(OSError, ValueError, h11.ProtocolError):
        request = h11.Request(
            method=method, target="/" if route.strip_path else route.path, headers=list(headers.items())
        )
        tls = _tls(frontend, config)
        async with asyncio.timeout(INTERVAL_S):
            reader, writer = await asyncio.open_connection(
                instance.address,
                instance.port,
                ssl=tls,
                server_hostname=frontend.transport.server_name if tls else None,
            )
            try:
                connection = h11.Connection(h11.CLIENT)
                writer.write(connection.send(request) + connection.send(h11.EndOfMessage()))
                async with aclosing(read_response(connection, reader, bytes_max=_HEADERS_MAX)) as parts:
                    async for part in parts:
                        if not isinstance(part, bytes):
                            return part.status_code
            finally:
                writer.close()
    return None


def _tls(frontend: Frontend, config: IngressConfig) -> ssl.SSLContext | None:
    authority = frontend.transport.authority
    if not authority:
        return None
    context = client_context(ca_pem=config.roots.get(authority, ""))
    if config.client is not None:
        load_key_pair(context, config.client.chain, config.client.key)
    return context
