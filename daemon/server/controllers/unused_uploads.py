"""The controller that removes the manifests of uploads which nothing has named for a day."""

from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.state.commands import UploadsCollect

#: a pass reads all versions of the jobs, and the grace is a day.
INTERVAL_S = 600.0


class UnusedUploads(Controller):
    """Idle while there are no uploads."""

    work = "unused uploads"
    failure = "removing unused uploads failed and will be retried"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._is_idle = True

    def subscriptions(self) -> list[Subscription]:
        return [on_topic("uploads", self._observe)]

    def _observe(self) -> None:
        if self._is_idle:
            self.wake()

    async def reconcile(self) -> float | None:
        context = self._context
        self._is_idle = not len(context.state.uploads)
        if self._is_idle:
            return None
        now_ns = context.clock.now_ns()
        changed, expired = context.state.uploads.collection(now_ns)
        if changed or expired:
            await context.propose(UploadsCollect(time_ns=now_ns))
        return INTERVAL_S
