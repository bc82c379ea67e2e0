"""The controller that evaluates a job again when the disruption budget may allow what the scheduler has held back.

Theory: such a job's last evaluation has `budget_waits`, so a new leader finds it in the state. The controller polls
only these jobs, because availability also changes with time alone.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass

from daemon.health.availability import Purpose, group_availability
from daemon.model.enums import EvalStatus, Trigger
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.policies import MINUTE
from daemon.model.scheduling.disruption import Disruption, GroupAvailability
from daemon.model.scheduling.evaluation import Evaluation
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.disruptions.waits import Waits
from daemon.server.controllers.subscriptions import Changed, Subscription, on_evals, on_jobs, on_keys
from daemon.state.commands import EvalsUpsert
from daemon.state.job_index import JobKey

_POLL_S = 0.5
#: the scheduler may have seen a brief change that no poll has.
_RESYNC_NS = MINUTE


@dataclass
class _WaitingJob:
    evaluation: Evaluation
    #: what this controller saw when it last asked for an evaluation, and when that was.
    seen: list[GroupAvailability] | None = None
    asked_ns: int = 0


class BudgetController(Controller):
    """Evaluates the jobs that wait for their disruption budget. Idle while there is none."""

    work = "disruption budgets"
    log = logging.getLogger("encamp.disruptions")
    failure = "evaluating the jobs that wait for their disruption budget failed and will be retried"
    pause_s = 0.05

    def __init__(self, context: ServerContext, waits: Waits) -> None:
        super().__init__(context)
        self._waits = waits
        self._jobs: dict[JobKey, _WaitingJob] = {}

    def reset(self) -> None:
        """Find the waiting jobs by their evaluations. One that no longer waits costs one needless evaluation."""
        self._jobs = {
            (evaluation.namespace, evaluation.job_id): _WaitingJob(evaluation)
            for evaluation in self._context.state.evals()
            if evaluation.budget_waits
        }

    def subscriptions(self) -> list[Subscription]:
        return [
            on_keys(self._context.state.table("disruptions"), self._observe_disruptions),
            on_jobs(self._observe_jobs),
            on_evals(self._observe_evaluations),
        ]

    def _observe_disruptions(self, keys: Sequence[JobKey]) -> None:
        """End the waits of the jobs whose budget has allowed a stop."""
        for key in keys:
            self._waits.forget(key)

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        """End the waits of the jobs that were removed."""
        for before, after in jobs:
            if after is None and before is not None:
                self._waits.forget(before.key)

    def _observe_evaluations(self, evaluations: Changed[Evaluation]) -> None:
        """Follow the jobs that begin or cease to wait."""
        for before, after in evaluations:
            if before is None:
                continue  # it has not run yet
            if self._jobs or (after is not None and after.budget_waits):
                self._observe_evaluation(before, after)

    def _observe_evaluation(self, before: Evaluation, after: Evaluation | None) -> None:
        """Note whether a job waits, according to an evaluation that has just run."""
        key = (before.namespace, before.job_id)
        waiting = self._jobs.get(key)
        if after is None:
            if waiting is not None and waiting.evaluation.id == before.id:
                # the evaluation was garbage-collected. Force a new one, by which the next leader can find the job
                waiting.seen = None
            return
        has_run = after.snapshot_index > before.snapshot_index
        if not has_run or after.status not in (EvalStatus.COMPLETE, EvalStatus.BLOCKED):
            return
        if after.budget_waits:
            self._jobs.setdefault(key, _WaitingJob(after)).evaluation = after
            self.wake()
        elif not after.only_node:
            self._jobs.pop(key, None)

    async def reconcile(self) -> float | None:
        """Evaluate the waiting jobs whose availability has changed, or that were last evaluated long ago."""
        context = self._context
        now_ns = context.clock.now_ns()
        due = []
        for key, waiting in list(self._jobs.items()):
            job = context.state.job(*key)
            if job is None or job.stop:
                del self._jobs[key]
                continue
            for group, disruption in waiting.evaluation.budget_waits.items():
                self._waits.note(key, group, Disruption(disruption), now_ns)
            seen = self._isolate(Subject.job(*key), self._availability, job, waiting.evaluation, now_ns)
            if seen is None:
                continue
            if seen != waiting.seen or now_ns - waiting.asked_ns >= _RESYNC_NS:
                due.append((job, waiting, seen))
        if due:
            # an existing trigger is reused, because older clients could not decode a new one
            evaluations = tuple(context.evaluation(job, Trigger.ROLLING_UPDATE) for job, _, _ in due)
            await context.propose(EvalsUpsert(time_ns=now_ns, evaluations=evaluations))
        for _, waiting, seen in due:
            waiting.seen = seen
            waiting.asked_ns = now_ns
        return _POLL_S if self._jobs else None

    def _availability(self, job: Job, evaluation: Evaluation, now_ns: int) -> list[GroupAvailability]:
        """The availability of all groups on which the evaluation's waits depend."""
        waits = evaluation.budget_waits
        is_handover = Disruption.HANDOVER in waits.values()
        return [
            group_availability(self._context.state, job, group, purpose, now_ns)
            for group in job.task_groups
            if group.name in waits or (is_handover and group.routed)
            for purpose in (Purpose.UPDATE, Purpose.MOVE)
        ]
