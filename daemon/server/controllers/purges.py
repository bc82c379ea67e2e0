"""The controller of purges: removes a job that was to be purged as soon as its tasks have ended."""

from __future__ import annotations

from daemon.server.controllers.base import Controller
from daemon.state.changes import Changes
from daemon.state.commands import JobsPurge


class Purges(Controller):
    """Idle unless a purge is waiting."""

    failure = "purging stopped jobs failed and will be retried"
    pause_s = 0.02

    def observe(self, changes: Changes) -> None:
        """The last allocation of such a job may have ended."""
        if (changes.allocs or changes.jobs) and len(self._context.state.table("purges")):
            self.wake()

    async def reconcile(self) -> None:
        """Purge the jobs that have nothing left on any node."""
        state = self._context.state
        ended = sorted(
            key
            for key in state.table("purges").values()
            if all(alloc.client_terminal for alloc in state.allocs_by_job(*key, brief=True))
        )
        if ended:
            await self._context.propose(JobsPurge(time_ns=self._context.clock.now_ns(), jobs=tuple(ended)))
