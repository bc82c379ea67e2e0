"""The controller that evaluates a run without a node again when its colocated job has moved."""

from daemon.model.enums import EvalStatus, JobStatus, Trigger
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.runs.one_off import Home
from daemon.model.scheduling.evaluation import Evaluation
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Changed, Subscription, on_evals
from daemon.state.commands import EvalsUpsert
from daemon.state.job_index import JobKey

_INTERVAL_S = 1.0


class WaitingRuns(Controller):
    """Idle while no such run waits."""

    work = "waiting runs"
    failure = "checking the runs that wait for a node failed and will be retried"

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._watched: set[JobKey] = set()
        #: where the job of each was when this controller last asked for an evaluation.
        self._homes: dict[JobKey, Home | None] = {}

    def subscriptions(self) -> list[Subscription]:
        return [on_evals(self._observe)]

    def _observe(self, evaluations: Changed[Evaluation]) -> None:
        for _, evaluation in evaluations:
            if evaluation is None or evaluation.status is not EvalStatus.BLOCKED:
                continue
            job = self._context.state.job(evaluation.namespace, evaluation.job_id)
            if job is not None and job.is_colocated_run:
                self._watched.add(job.key)
                self.wake()

    def reset(self) -> None:
        self._watched = {job.key for job in self._context.state.jobs() if job.is_colocated_run}
        self._homes = {}

    async def reconcile(self) -> float | None:
        """Evaluate the runs whose home has changed, or is not known from an earlier pass."""
        context = self._context
        now_ns = context.clock.now_ns()
        jobs = filter(None, (context.state.job(*key) for key in sorted(self._watched)))
        runs = list(filter(self._lacks_node, jobs))
        self._watched = {run.key for run in runs}
        homes = {
            run.key: self._isolate(Subject.job(*run.key), context.state.home_of_run, run, now_ns)
            for run in runs
        }
        moved = [run for run in runs if run.key not in self._homes or self._homes[run.key] != homes[run.key]]
        if moved:
            evaluations = tuple(context.evaluation(run, Trigger.QUEUED_ALLOCS) for run in moved)
            await context.propose(EvalsUpsert(time_ns=now_ns, evaluations=evaluations))
        self._homes = homes
        return _INTERVAL_S if runs else None

    def _lacks_node(self, run: Job) -> bool:
        if run.stop or run.status is JobStatus.DEAD:
            return False
        return next(self._context.state.allocs_by_job(*run.key, brief=True), None) is None
