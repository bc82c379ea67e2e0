"""The controller of periodic jobs: launches them when `periodic.py` says that they are due.

Theory: it keeps a heap of (due, job), filled from the state at its start and from later changes. It uses only the time
of day, and reads the clock at least every INTERVAL_S, so that it follows a clock that was changed. If the clock was set
forward, jobs are simply due earlier. If it was set back, jobs that were planned by the old time are planned again.
"""

import asyncio
import heapq
import logging

from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, EncampError, InvariantBroken, NotFound
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.launches.periodic import (
    Due,
    due,
    is_launched,
    next_ns,
    periodic_child,
    replanned,
)
from daemon.server.controllers.subscriptions import Changed, Subscription, on_jobs
from daemon.state.changes import Changes, Launched
from daemon.state.commands import PeriodicLaunch
from daemon.state.commands.cluster import LaunchesReplan

log = logging.getLogger("encamp.launcher")

#: longest time between two readings of the clock.
INTERVAL_S = 1.0
#: number of jobs that are planned again in one step; other tasks run between two steps.
REPLANNED_AT_ONCE = 50
#: wait after a launch that the log has refused.
RETRY_NS = 5 * NS_PER_S

JobKey = tuple[str, str]


class LaunchController(Controller):
    """Launches periodic jobs."""

    work = "periodic jobs"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._heap: list[tuple[int, JobKey]] = []
        #: job -> the time of its valid entry in the heap; its other entries are out of date.
        self._planned: dict[JobKey, int] = {}
        #: the time of day at the last reading.
        self._last_wall_ns = 0
        #: jobs whose plan may come from a clock that was later set back.
        self._to_replan: list[JobKey] = []

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe_jobs)]

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        """Follow jobs that came, changed, or were launched."""
        for _, job in jobs:
            if job is not None and job.periodic is not None:
                self._plan(job)

    def reset(self) -> None:
        """Read the whole state."""
        self._heap.clear()
        self._planned.clear()
        for job in self._context.state.jobs():
            if job.periodic is not None:
                self._plan(job)
                self._isolate(Subject.job(*job.key), self._take_over, job)

    def _take_over(self, job: Job) -> None:
        if self._may_be_wrong(job):
            self._to_replan.append(job.key)

    def _may_be_wrong(self, job: Job) -> bool:
        """Whether the job's next launch may have been planned by a clock that was ahead.

        That is possible if the stored time of its last launch is in the future, or belongs to no recorded launch.
        """
        row = self._context.state.launches(*job.key)
        if row is None:
            return False
        is_planned_only = all(run.launch_ns != row.last_ns for run in row.runs)
        return is_planned_only or row.last_ns > self._context.clock.wall_ns()

    def _plan(self, job: Job) -> None:
        now_ns = self._context.clock.wall_ns()
        row = self._context.state.launches(*job.key)
        moment = self._isolate(Subject.job(*job.key), next_ns, job, row, now_ns)
        if moment is None:
            self._push(now_ns + RETRY_NS, job.key)
        elif not moment:
            self._planned.pop(job.key, None)
        elif self._planned.get(job.key) != moment:
            self._push(moment, job.key)

    def _push(self, moment: int, key: JobKey) -> None:
        self._planned[key] = moment
        heapq.heappush(self._heap, (moment, key))
        self.wake()

    async def reconcile(self) -> float:
        """Launch what is due."""
        now = self._context.clock.wall_ns()
        if now < self._last_wall_ns:
            self._to_replan = list(self._planned)
        self._last_wall_ns = now
        await self._replan()
        while self._heap and self._heap[0][0] <= now:
            moment, key = heapq.heappop(self._heap)
            if self._planned.get(key) == moment:
                del self._planned[key]
                if not await self._attempt_for(Subject.job(*key), self._launch, key):
                    self._push(self._context.clock.wall_ns() + RETRY_NS, key)
                elif key not in self._planned and (job := self._context.state.job(*key)) is not None:
                    self._plan(job)
        if not self._heap:
            return INTERVAL_S
        next_launch_ns, _ = self._heap[0]
        next_s = (next_launch_ns - self._context.clock.wall_ns()) / NS_PER_S
        return min(INTERVAL_S, next_s)

    async def _replan(self) -> None:
        """Plan jobs again after the clock was set back."""
        while self._to_replan:
            keys = self._to_replan[:REPLANNED_AT_ONCE]
            self._to_replan = self._to_replan[REPLANNED_AT_ONCE:]
            day_ns = self._context.clock.wall_ns()
            moved = {key: moment for key in keys if (moment := self._replanned(key, day_ns))}
            if not moved:
                await asyncio.sleep(0)
                continue
            jobs = tuple((*key, moment) for key, moment in moved.items())
            command = LaunchesReplan(time_ns=self._context.clock.now_ns(), day_ns=day_ns, jobs=jobs)
            try:
                await self._context.propose(command)
            except EncampError as error:
                log.warning("%d periodic jobs will be scheduled again shortly: %s", len(moved), error)
                self._to_replan.extend(keys)
                return
            log.info("the clock was set back: %d periodic jobs are planned anew", len(moved))
            for key, moment in moved.items():
                self._push(moment, key)

    def _replanned(self, key: JobKey, day_ns: int) -> int:
        job = self._context.state.job(*key)
        row = self._context.state.launches(*key)
        if job is None or row is None:
            return 0
        return self._isolate(Subject.job(*key), replanned, job, row, day_ns) or 0

    async def _launch(self, key: JobKey) -> None:
        """Make the due launches of one job. For an entry of the heap that is out of date, there are none."""
        state = self._context.state
        job = state.job(*key)
        if job is None or not is_launched(job):
            return
        try:
            for launch in due(job, state.launches(*key), self._context.clock.wall_ns()):
                await self.propose(job, launch)
        except (Conflict, NotFound) as error:
            log.info("job %s/%s is not launched: %s", *key, error)
        except InvariantBroken:
            raise
        except EncampError as error:
            log.warning("job %s/%s could not be launched and will be retried: %s", *key, error)
            self._push(self._context.clock.wall_ns() + RETRY_NS, key)

    async def propose(self, job: Job, launch: Due, *, forced: bool = False) -> Changes:
        """Write one launch to the log.

        Raises: EncampError, from apply or from the log.
        """
        now = self._context.clock.now_ns()
        child = periodic_child(job, launch.launch_ns, now)
        changes = await self._context.propose(
            PeriodicLaunch(
                time_ns=now,
                namespace=job.namespace,
                job_id=job.id,
                launch_ns=launch.launch_ns,
                next_ns=launch.next_ns,
                forced=forced,
                skip=launch.skip,
                child=None if launch.skip else child,
                evaluation=None if launch.skip else self._context.evaluation(child, Trigger.PERIODIC_JOB),
            )
        )
        result = changes.result_as(Launched)
        if result.skipped:
            log.info("job %s/%s: a launch is skipped: %s", *job.key, result.skipped)
        return changes
