"""The controller that records which new instances have had their first probe, so that their nodes learn of it."""

import logging

from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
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

    def reset(self) -> None:
        self._context.state.has_prober = self._routes.has_prober()

    async def reconcile(self) -> float | None:
        """End the wait of the instances that have responded, and of all if no ingress node can ask them."""
        routes = self._routes
        state = self._context.state
        state.has_prober = routes.has_prober()
        routes.refresh()
        waiting = [instance for instances in routes.new_instances.values() for instance in instances]
        reports = routes.approved_reports() if waiting else []
        ids = [
            instance.alloc_id for instance in waiting if not state.has_prober or instance.is_probed(reports)
        ]
        if ids:
            now_ns = self._context.clock.now_ns()
            await self._context.propose(AllocsProbed(time_ns=now_ns, alloc_ids=tuple(ids[:_BATCH_MAX])))
        return _INTERVAL_S if waiting else None
