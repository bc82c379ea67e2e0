"""The controller that stores which routes are failing, for the health of their jobs."""

import logging
from collections import defaultdict
from collections.abc import Iterator

from daemon.model.monitoring.fault import Subject
from daemon.model.networking.ingress import FailingRoutes, RouteFailure
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.ingress.backends import Backend, allocs_at, hanging_addresses
from daemon.server.controllers.ingress.failures import hanging_instances
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.ingress.status import Status
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.state.commands import FailingRoutesPut
from daemon.state.job_index import JobKey

_INTERVAL_S = 1.0


class RouteFailureController(Controller):
    """Stores which routes fail. It is apart from `RouteController`, which must never wait for the log."""

    work = "failing routes"
    log = logging.getLogger("encamp.ingress")
    failure = "recording the failures of routes failed and will be retried"

    def __init__(self, context: ServerContext, routes: RouteController) -> None:
        super().__init__(context)
        self._routes = routes
        self._is_idle = True
        # the alert shows such a report at once, and the restart that it advises must spare the working instances
        routes.on_hanging = self._note_hanging_allocs

    def subscriptions(self) -> list[Subscription]:
        return [on_topic("jobs", self._wake_for_first_route)]

    def _wake_for_first_route(self) -> None:
        if self._is_idle and self._context.state.routes.claims:
            self.wake()

    async def reconcile(self) -> float | None:
        """Note the allocations that hang, and store the failures of routes that have begun, changed or ended."""
        state = self._context.state
        stored = {row.key: row.routes for row in state.table("failing_routes").values()}
        self._is_idle = not (stored or state.routes.claims)
        if self._is_idle:
            state.hanging_allocs = frozenset()
            return None
        self._note_hanging_allocs()
        failures = self._failing(stored)
        changed = [
            key for key in sorted(stored.keys() | failures.keys()) if stored.get(key) != failures.get(key)
        ]
        if changed:
            rows = tuple(
                FailingRoutes(
                    namespace=namespace, job_id=job_id, routes=failures.get((namespace, job_id), {})
                )
                for namespace, job_id in changed
            )
            await self._context.propose(FailingRoutesPut(time_ns=self._context.clock.now_ns(), rows=rows))
        return _INTERVAL_S

    def _note_hanging_allocs(self) -> None:
        self._context.state.hanging_allocs = frozenset(self._hanging_allocs())

    def _hanging_allocs(self) -> Iterator[str]:
        reports = self._routes.approved_reports()
        for backend in self._routes.backends.values():
            addresses = hanging_addresses(backend, reports)
            # if ingress nodes blame all instances between them, the fault is in the network
            if 0 < len(addresses) < len(backend.upstreams):
                yield from allocs_at(self._context.state, backend.claim, addresses)

    def _failing(
        self, stored: dict[JobKey, dict[str, RouteFailure]]
    ) -> dict[JobKey, dict[str, RouteFailure]]:
        """The current failures, by job and route. `stored`: those so far."""
        routes = self._routes
        state = self._context.state
        status = Status(state, routes, self._context.clock.wall_ns())
        reports = self._routes.approved_reports()
        # a job may be deployed before its ingress is set up, and a development agent may lack Caddy
        is_unserved = status.is_broken and bool(state.routes.settings.approved)
        suspects = {id_ for of_job in stored.values() for id_ in of_job}
        for report in reports:
            suspects.update(id_ for id_, rate in report.error_rates.items() if rate.errors)
            suspects.update(report.failed_probes)

        def failure_of(id_: str, backend: Backend) -> RouteFailure | None:
            if problem := routes.problems.get(id_):
                return RouteFailure(text=f"route {id_}: {problem}")
            if id_ in suspects and (failure := routes.failure_of(backend, reports)) is not None:
                return failure
            if backend.upstreams and is_unserved:
                return RouteFailure(text=f"route {id_} has no working ingress node", is_total=True)
            if fault := status.certificate_fault(backend.claim.route):
                return RouteFailure(text=f"route {id_} {fault}")
            if id_ in suspects and (hanging := hanging_instances(backend, reports)):
                share = f"{len(hanging)} of {len(backend.upstreams)} instances of {id_}"
                return RouteFailure(text=f"{share} pass their checks but respond to no request")
            return None

        failures: defaultdict[JobKey, dict[str, RouteFailure]] = defaultdict(dict)
        for id_, backend in routes.backends.items():
            key = backend.claim.namespace, backend.claim.job_id
            subject = Subject.job(*key)
            failure = self._isolate(subject, failure_of, id_, backend)
            if self._isolate.is_failing(subject):
                # the route may still be failing
                failure = stored.get(key, {}).get(id_)
            if failure is not None:
                failures[key][id_] = failure
        return dict(failures)
