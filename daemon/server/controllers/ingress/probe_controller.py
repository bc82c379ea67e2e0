"""The controller that records which new instances have had their first probe, so that their nodes learn of it."""

import logging
from collections.abc import Iterator

from daemon.model.job import Job
from daemon.model.networking.ingress import IngressReport
from daemon.model.releases.responses import PageError, Responses
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.ingress.failures import critical_errors
from daemon.server.controllers.ingress.first_probes import changed_pages, served_routes
from daemon.server.controllers.ingress.routes import RouteController
from daemon.state.commands import AllocsProbed

_INTERVAL_S = 1.0
#: limits the size of a log entry.
_BATCH_MAX = 2000


class FirstProbeController(Controller):
    """It is apart from `RouteController`, which must never wait for the log."""

    work = "first probes"
    log = logging.getLogger("encamp.ingress")
    failure = "recording the first responses of instances failed and will be retried"
    pause_s = 0.02

    def __init__(self, context: ServerContext, routes: RouteController) -> None:
        super().__init__(context)
        self._routes = routes
        routes.on_probes = self.wake
        #: the allocations whose front page has a new error, by their id.
        self._errors: dict[str, PageError] = {}

    def reset(self) -> None:
        self._context.state.has_prober = self._routes.has_prober()

    async def reconcile(self) -> float | None:
        """End the wait of the instances that have responded, and of all if no ingress node can ask them."""
        routes = self._routes
        state = self._context.state
        state.has_prober = routes.has_prober()
        routes.refresh()
        reports = routes.approved_reports() if routes.new_instances else []
        self._errors = dict(self._page_errors(reports))
        ready = [
            (key, instance)
            for key, instances in routes.new_instances.items()
            for instance in instances
            if not state.has_prober
            or (instance.has_responded(reports) and instance.alloc_id not in self._errors)
        ][:_BATCH_MAX]
        if ready:
            await self._context.propose(
                AllocsProbed(
                    time_ns=self._context.clock.now_ns(),
                    alloc_ids=tuple(instance.alloc_id for _, instance in ready),
                    served_pages=changed_pages(state, ready, reports),
                )
            )
        return _INTERVAL_S if routes.new_instances else None

    def responses_of(self, job: Job) -> Responses:
        """The errors of its new instances and of its routes."""
        routes, now_ns = self._routes, self._context.clock.now_ns()
        backends = filter(None, (routes.backends.get(claim.route.id) for claim in job.claims))
        own = [backend for backend in backends if (backend.claim.namespace, backend.claim.job_id) == job.key]
        reports = routes.approved_reports() if own else []
        critical = [errors for backend in own if (errors := critical_errors(backend, reports, now_ns))]
        return Responses(self._errors, critical)

    def _page_errors(self, reports: list[IngressReport]) -> Iterator[tuple[str, PageError]]:
        now_ns = self._context.clock.now_ns()
        for key, instances in self._routes.new_instances.items():
            served = served_routes(self._context.state, key)
            for instance in instances:
                for route_id, status in instance.new_errors(reports, served).items():
                    known = self._errors.get(instance.alloc_id)
                    since_ns = known.since_ns if known is not None and known.status == status else now_ns
                    yield instance.alloc_id, PageError(route_id, status, since_ns)
                    break
