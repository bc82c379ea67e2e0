"""The controller of garbage collection: deletes what `rules.py` finds."""

import asyncio

from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.gc.rules import Ages, collectable


class GcController(Controller):
    """Collects at regular intervals, and on request."""

    work = "garbage collection"
    failure = "garbage collection failed and will be retried"

    def __init__(self, context: ServerContext, interval_s: float, ages: Ages) -> None:
        super().__init__(context)
        self._isolate = context.faults.work(self.work, lapse_s=2 * interval_s)
        self._ages = ages
        self._interval_s = self.retry_s = interval_s
        self._due_s = context.clock.mono_s() + interval_s

    async def reconcile(self) -> float:
        """Collect, but not right after an election."""
        if self._context.clock.mono_s() < self._due_s:
            return self._due_s - self._context.clock.mono_s()
        await self.collect(self._ages)
        self._due_s = self._context.clock.mono_s() + self._interval_s
        return self._interval_s

    async def collect(self, ages: Ages) -> int:
        """Delete what has ended and is old enough. Returns the number of objects."""
        count = 0
        for command in collectable(self._context.state, self._context.clock.now_ns(), ages, self._isolate):
            if command is None:
                await asyncio.sleep(0)
                continue
            await self._context.propose(command)
            count += len(command.evals) + len(command.allocs) + len(command.jobs) + len(command.nodes)
            count += len(command.deployments)
        return count
