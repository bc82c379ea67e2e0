"""The controller of schedules: starts the runs of groups, by the rules that `periodic.py` has for jobs."""

import logging

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, EncampError, InvariantBroken, NotFound
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.runs.launch import Launches
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.launches.controller import INTERVAL_S, RETRY_NS
from daemon.server.controllers.launches.pauses import pausing_volume
from daemon.server.controllers.launches.periodic import Due, due, next_ns
from daemon.server.controllers.launches.runs import scheduled_run
from daemon.server.controllers.subscriptions import Changed, Subscription, on_jobs
from daemon.state.changes import Changes
from daemon.state.commands import ScheduledLaunch
from daemon.state.state import State

log = logging.getLogger("encamp.launcher")

#: (namespace, job id, group).
ScheduleKey = tuple[str, str, str]


def as_periodic(job: Job, group_name: str) -> Job:
    """The job with the schedule of one group as its own, for the rules of periodic jobs."""
    return replace(job, periodic=job.schedules[group_name].periodic)


def planned(state: State, job: Job, group_name: str, day_ns: int) -> Launches:
    """The group's row, with the time of its next run. A plan from a clock that was ahead counts from now."""
    row: Launches | None = state.table("schedules").get((*job.key, group_name))
    assert row is not None
    if row.last_ns > day_ns:
        row = replace(row, last_ns=day_ns, next_ns=0)
    return replace(row, next_ns=next_ns(as_periodic(job, group_name), row, day_ns))


class ScheduleController(Controller):
    """Idle while no job has a schedule."""

    work = "schedules"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._plans: dict[ScheduleKey, Launches] = {}
        #: those whose planning has failed.
        self._unplanned: set[ScheduleKey] = set()
        self._retry_at_ns: dict[ScheduleKey, int] = {}
        self._last_wall_ns = 0

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe)]

    def _observe(self, jobs: Changed[Job]) -> None:
        for before, after in jobs:
            if before is not None:
                for name in before.schedules:
                    self._plans.pop((*before.key, name), None)
            if after is not None:
                for name in after.schedules:
                    self._plan((*after.key, name))
                    self.wake()

    def reset(self) -> None:
        self._plans.clear()
        for row in self._context.state.table("schedules").values():
            self._plan(row.schedule_key)

    def _plan(self, key: ScheduleKey) -> None:
        namespace, job_id, group_name = key
        job = self._context.state.job(namespace, job_id)
        self._plans.pop(key, None)
        self._unplanned.discard(key)
        if job is None or job.stop or group_name not in job.schedules:
            return
        now_ns = self._context.clock.wall_ns()
        row = self._isolate(Subject.job(*job.key), planned, self._context.state, job, group_name, now_ns)
        if row is None:
            self._unplanned.add(key)
        else:
            self._plans[key] = row

    async def reconcile(self) -> float | None:
        """Start what is due."""
        clock = self._context.clock
        now_ns = clock.wall_ns()
        if now_ns < self._last_wall_ns:
            self._retry_at_ns.clear()
            self.reset()
        self._last_wall_ns = now_ns
        self._retry_at_ns = {key: at_ns for key, at_ns in self._retry_at_ns.items() if at_ns > now_ns}
        for key in sorted(self._unplanned):
            self._plan(key)
        for key in [key for key, row in self._plans.items() if 0 < row.next_ns <= now_ns]:
            is_due = key in self._plans and key not in self._retry_at_ns
            if is_due and await self._attempt_for(Subject.job(*key[:2]), self._launch, key):
                self._plan(key)
        if not self._plans:
            return None
        waits_s = [(row.next_ns - clock.wall_ns()) / NS_PER_S for row in self._plans.values()]
        return min([INTERVAL_S, *(wait_s for wait_s in waits_s if wait_s > 0)])

    async def _launch(self, key: ScheduleKey) -> None:
        namespace, job_id, group_name = key
        job = self._context.state.job(namespace, job_id)
        assert job is not None
        if pausing_volume(self._context.state, job, self._context.clock.now_ns()) is not None:
            return  # it stays due
        now_ns = self._context.clock.wall_ns()
        try:
            for launch in due(as_periodic(job, group_name), self._plans[key], now_ns):
                await self.propose(job, group_name, launch)
        except InvariantBroken:
            raise
        except EncampError as error:
            level = logging.INFO if isinstance(error, Conflict | NotFound) else logging.WARNING
            log.log(level, "group %s/%s/%s was not launched: %s", *key, error)
            self._retry_at_ns[key] = now_ns + RETRY_NS

    async def propose(self, job: Job, group_name: str, launch: Due, *, forced: bool = False) -> Changes:
        """Write one launch to the log. Raises: EncampError."""
        context = self._context
        now_ns = context.clock.now_ns()
        run = scheduled_run(context.state, job, group_name, launch.launch_ns, now_ns)
        command = ScheduledLaunch(
            time_ns=now_ns,
            run=run,
            evaluation=context.evaluation(run, Trigger.PERIODIC_JOB),
            launch_ns=launch.launch_ns,
            next_ns=launch.next_ns,
            forced=forced,
        )
        return await context.propose(command)
