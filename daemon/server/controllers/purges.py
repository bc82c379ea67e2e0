"""The controller of purges: removes a job that was to be purged as soon as its tasks have ended."""

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Changed, Subscription, on_allocs, on_jobs
from daemon.state.commands import JobsPurge


class Purges(Controller):
    """Completes the purges that wait for tasks to end. Idle while there is none."""

    work = "purges"
    failure = "purging stopped jobs failed and will be retried"
    pause_s = 0.02

    def subscriptions(self) -> list[Subscription]:
        return [on_allocs(self._observe), on_jobs(self._observe)]

    def _observe(self, rows: Changed[Allocation | Job]) -> None:
        """Wake while a purge is waiting, because the last allocation of its job may have ended."""
        if rows and len(self._context.state.table("purges")):
            self.wake()

    async def reconcile(self) -> None:
        """Purge the jobs that have nothing left on any node."""
        state = self._context.state
        waiting = state.table("purges").values()
        ended = sorted(key for key in waiting if self._isolate(Subject.job(*key), self._has_ended, key))
        if ended:
            await self._context.propose(JobsPurge(time_ns=self._context.clock.now_ns(), jobs=tuple(ended)))

    def _has_ended(self, key: tuple[str, str]) -> bool:
        runs = (run.key for run in self._context.state.runs_of(*key))
        return all(map(self._has_left_nodes, (key, *runs)))

    def _has_left_nodes(self, key: tuple[str, str]) -> bool:
        return all(alloc.client_terminal for alloc in self._context.state.allocs_by_job(*key, brief=True))
