"""The controller of purges: removes a job that was to be purged as soon as its tasks have ended."""

from daemon.model.alloc import Allocation
from daemon.model.enums import JobStatus, Trigger
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.purges import FullPurge
from daemon.model.runs.job_kinds import is_parent
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import (
    Changed,
    Subscription,
    on_allocs,
    on_jobs,
    on_keys,
    on_topic,
)
from daemon.server.controllers.volumes.purge_plans import awaited, launches_of
from daemon.state.commands import FullPurgeEnd, JobDeregister, JobsPurge


class Purges(Controller):
    """Completes the purges that wait for tasks to end. Idle while there is none."""

    work = "purges"
    failure = "purging stopped jobs failed and will be retried"
    pause_s = 0.02

    def subscriptions(self) -> list[Subscription]:
        return [
            on_allocs(self._observe),
            on_jobs(self._observe),
            on_keys(self._context.state.table("full_purges"), lambda _: self.wake()),
            on_topic("volumes", self._observe_volumes),
        ]

    def _observe(self, rows: Changed[Allocation | Job]) -> None:
        """Wake while a purge is waiting, because the last allocation of its job may have ended."""
        if rows and (len(self._context.state.table("purges")) or self._open_purges()):
            self.wake()

    def _observe_volumes(self) -> None:
        if self._open_purges():
            self.wake()

    def _open_purges(self) -> list[FullPurge]:
        return [purge for purge in self._context.state.table("full_purges").values() if not purge.removed_ns]

    async def reconcile(self) -> None:
        """Purge the jobs that have nothing left on any node."""
        state = self._context.state
        waiting = state.table("purges").values()
        ended = sorted(key for key in waiting if self._isolate(Subject.job(*key), self._has_ended, key))
        if ended:
            await self._context.propose(JobsPurge(time_ns=self._context.clock.now_ns(), jobs=tuple(ended)))
        for purge in sorted(self._open_purges(), key=lambda purge: purge.key):
            await self._attempt_for(Subject.job(*purge.key), self._advance, purge)

    async def _advance(self, purge: FullPurge) -> None:
        context, state = self._context, self._context.state
        launches = [job for job in launches_of(state, *purge.key) if job.key not in state.table("purges")]
        for launch in sorted(launches, key=_place_from_end):
            if state.table("full_purges").get(purge.key) != purge:
                return
            if state.job(*launch.key) is not None:
                await context.propose(self._purge_of(launch, purge))
        if state.table("full_purges").get(purge.key) == purge and not awaited(state, purge):
            await context.propose(FullPurgeEnd(time_ns=context.clock.now_ns(), job=purge.key))

    def _purge_of(self, launch: Job, purge: FullPurge) -> JobDeregister:
        is_idle = is_parent(launch) or launch.status == JobStatus.DEAD
        return JobDeregister(
            time_ns=self._context.clock.now_ns(),
            namespace=launch.namespace,
            job_id=launch.id,
            purge=True,
            evaluation=None if is_idle else self._context.evaluation(launch, Trigger.JOB_DEREGISTER),
            # for a stopped job this would not wait for the tasks
            no_shutdown_delay=purge.no_shutdown_delay and not launch.stop,
        )

    def _has_ended(self, key: tuple[str, str]) -> bool:
        runs = (run.key for run in self._context.state.runs_of(*key))
        return all(map(self._has_left_nodes, (key, *runs)))

    def _has_left_nodes(self, key: tuple[str, str]) -> bool:
        return all(alloc.client_terminal for alloc in self._context.state.allocs_by_job(*key, brief=True))


def _place_from_end(launch: Job) -> tuple[bool, bool, int, int]:
    """Launches are stopped from the end of their queue, so that no stop lets another one start."""
    return not is_parent(launch), launch.status == JobStatus.RUNNING, launch.priority, -launch.create_index
