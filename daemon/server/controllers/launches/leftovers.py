"""The controller that removes one-off runs of which nobody wants anything any more.

Theory: a node ends a run whose client has vanished. What remains for the servers is the record of an attached run that
has ended, and a run that no node has got, because its client was gone before it could withdraw it.
"""

from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.runs.one_off import CLIENT_GRACE_NS
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Changed, Subscription, on_jobs
from daemon.state.commands import RunsRemove
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: how long a client has to read why its run has ended, if no node has told it.
_READING_NS = 10 * NS_PER_S


def removal_due_ns(state: State, run: Job) -> int | None:
    """When a one-off run is removed, unless it changes; None: never. Pure."""
    assert run.run is not None
    allocs = list(state.allocs_by_job(*run.key))
    if not allocs:
        return run.submit_time_ns + CLIENT_GRACE_NS
    if not run.run.is_attached or run.status is not JobStatus.DEAD:
        return None
    task = allocs[0].task_states.get(run.run.task)
    has_told_client = task is not None and task.started_at_ns and task.finished_at_ns
    return run.status_time_ns + (0 if has_told_client else _READING_NS)


class LeftoverRuns(Controller):
    """Idle while no one-off run waits for its removal."""

    work = "one-off runs"
    failure = "removing one-off runs failed and will be retried"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._watched: set[JobKey] = set()

    def subscriptions(self) -> list[Subscription]:
        return [on_jobs(self._observe)]

    def _observe(self, jobs: Changed[Job]) -> None:
        for _, job in jobs:
            if job is not None and job.is_one_off:
                self._watched.add(job.key)
                self.wake()

    def reset(self) -> None:
        self._watched = {job.key for job in self._context.state.jobs() if job.is_one_off}

    async def reconcile(self) -> float | None:
        """Remove the runs that are due."""
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        times_ns = {}
        failing = set()
        for key in self._watched:
            run = state.job(*key)
            if run is None or not run.is_one_off or key in state.table("purges"):
                continue
            subject = Subject.job(*key)
            if (due_ns := self._isolate(subject, removal_due_ns, state, run)) is not None:
                times_ns[key] = due_ns
            elif self._isolate.is_failing(subject):
                failing.add(key)
        self._watched = times_ns.keys() | failing
        if due := sorted(key for key, due_ns in times_ns.items() if due_ns <= now_ns):
            await self._context.propose(RunsRemove(time_ns=now_ns, runs=tuple(due)))
        later_ns = [due_ns for due_ns in times_ns.values() if due_ns > now_ns]
        return (min(later_ns) - now_ns) / NS_PER_S if later_ns else None
