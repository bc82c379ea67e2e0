"""The controller of `depends_on`: evaluates a job again when a group of it no longer has to wait.

Theory: a job whose groups wait has a blocked evaluation that names them (`Evaluation.awaited`), so a new leader finds
them in the state. The controller also pauses and restarts the progress deadlines of these groups, and fails a
deployment when a dependency has timed out.
"""

import logging
from collections.abc import Sequence

from daemon.dependencies.gates import Gates, gives_up
from daemon.jobspec.rules.dependencies import cycle, cycle_text
from daemon.model.base import NS_PER_S
from daemon.model.enums import EvalStatus, Trigger
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.deployment import Deployment
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.deployments.rollback import failure_command
from daemon.server.controllers.deployments.rules import Fail
from daemon.server.controllers.subscriptions import Subscription, on_every_entry
from daemon.server.submission import Submission
from daemon.state.changes import Changes
from daemon.state.commands import DeploymentWait, EvalsUpsert

JobKey = tuple[str, str]
#: the longest time between two checks of a job that waits. Some causes, such as a node's status, name no job.
RESYNC_S = 10.0
#: a due time that has always passed.
_IMMEDIATELY = 0


class DependencyController(Controller):
    """Follows the jobs that wait."""

    work = "dependencies"
    log = logging.getLogger("encamp.dependencies")
    failure = "checking the dependencies of jobs failed and will be retried"
    pause_s = 0.01

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        #: job that waits -> when it is checked at the latest, by the cluster's time.
        self._due: dict[JobKey, int] = {}
        #: job -> the jobs that wait for it. Entries are dropped when they are used, and each check adds them again.
        self._waiters: dict[JobKey, set[JobKey]] = {}

    def reset(self) -> None:
        """Check every job that has dependencies."""
        self._waiters.clear()
        self._due = {job.key: _IMMEDIATELY for job in self._context.state.jobs() if job.may_wait}

    def subscriptions(self) -> list[Subscription]:
        return [on_every_entry(self._observe)]

    def _observe(self, changes: Changes) -> None:
        """Note the jobs that begin to wait, and those whose dependencies have changed."""
        due = set()
        for _, evaluation in changes.evals:
            if evaluation is not None and evaluation.awaited:
                due.add((evaluation.namespace, evaluation.job_id))
        if self._waiters:
            for key in _affected_jobs(changes):
                due.update(self._waiters.pop(key, ()))
        if due:
            self._due.update(dict.fromkeys(due, _IMMEDIATELY))
            self.wake()

    async def reconcile(self) -> float | None:
        """Check the jobs that are due."""
        clock = self._context.clock
        due = sorted(key for key, at_ns in self._due.items() if at_ns <= clock.now_ns())
        for key in due:
            # set before the check, because `_observe` may mark the job as due again while the check awaits
            self._due[key] = clock.now_ns() + int(RESYNC_S * NS_PER_S)
            try:
                if not await self._attempt_for(Subject.job(*key), self._check_or_forget, key):
                    self._due[key] = clock.now_ns() + int(self.retry_s * NS_PER_S)
            except BaseException:
                self._due[key] = _IMMEDIATELY
                raise
        if not self._due:
            self._waiters.clear()
            return None
        return max(0, min(self._due.values()) - clock.now_ns()) / NS_PER_S

    async def _check_or_forget(self, key: JobKey) -> None:
        job = self._context.state.job(*key)
        still_waits = job is not None and await self._check(job)
        if not still_waits and self._due[key] != _IMMEDIATELY:
            del self._due[key]

    async def _check(self, job: Job) -> bool:
        """Update the job's deployment, and evaluate the job if a wait has ended. Returns whether it still waits."""
        context = self._context
        state = self._context.state
        now_ns = self._context.clock.now_ns()
        evals = list(state.evals_by_job(*job.key))
        # `awaited` are the groups that the scheduler last held back, and `waiting` those that must still wait
        blocked = [each for each in evals if each.status == EvalStatus.BLOCKED and each.awaited]
        awaited = max(blocked, key=lambda each: each.modify_index).awaited if blocked else {}
        gates = Gates(state, job.namespace, now_ns)
        found = {group.name: gates.of(job, group) for group in job.task_groups if group.name in awaited}
        waiting = {name: gate for name, gate in found.items() if gate is not None and not gives_up(job, gate)}
        if awaited:
            self._follow_dependencies(job)
        deadlines = [gate.deadline_ns for gate in waiting.values() if gate.deadline_ns]
        self._due[job.key] = min([self._due[job.key], *deadlines])

        deployment = state.latest_deployment(*job.key)
        if deployment is not None and deployment.active and deployment.job_version == job.version:
            paused = tuple(sorted(waiting.keys() & deployment.task_groups.keys()))
            if timed_out := [name for name in paused if waiting[name].has_timed_out]:
                name = timed_out[0]
                await self._fail(job, deployment, name, waiting[name].chain, now_ns)
                return True
            paused_before = {name for name, group in deployment.task_groups.items() if group.waiting}
            if set(paused) != paused_before:
                await context.propose(
                    DeploymentWait(time_ns=now_ns, deployment_id=deployment.id, groups=paused)
                )
        is_queued = any(each.status == EvalStatus.PENDING and not each.wait_until_ns for each in evals)
        has_wait_ended = waiting.keys() != awaited.keys()
        if has_wait_ended and not is_queued:
            evaluation = context.evaluation(job, Trigger.QUEUED_ALLOCS)
            await context.propose(EvalsUpsert(time_ns=now_ns, evaluations=(evaluation,)))
        return bool(awaited)

    def _follow_dependencies(self, job: Job) -> None:
        """Check the job again when it changes, or a job that it depends on."""
        named = {each.job for group in job.task_groups for each in job.dependencies(group) if each.job}
        for job_id in {job.id, *named}:
            self._waiters.setdefault((job.namespace, job_id), set()).add(job.key)

    async def _fail(
        self, job: Job, deployment: Deployment, group: str, causes: Sequence[str], now_ns: int
    ) -> None:
        """Fail a deployment, because a dependency of this group has timed out."""
        fail = Fail(f"group {group!r}: {'; '.join(causes)}", deployment.task_groups[group].auto_revert, group)
        evaluation = self._context.evaluation(job, Trigger.DEPLOYMENT_WATCHER, deployment_id=deployment.id)
        await self._context.propose(
            failure_command(self._context.state, deployment, fail, evaluation, now_ns)
        )


def _affected_jobs(changes: Changes) -> set[JobKey]:
    """The jobs that a log entry changes: directly, or in their allocations, evaluations, deployments or services."""
    keys = {job.key for pair in changes.jobs for job in pair if job is not None}
    for before, after in (*changes.allocs, *changes.evals, *changes.deployments):
        row = after or before
        if row is not None:
            keys.add((row.namespace, row.job_id))
    for old_instances, new_instances in changes.pairs_of("services"):
        # they all belong to one allocation
        instances = new_instances or old_instances
        if instances:
            keys.add((instances[0].namespace, instances[0].job_id))
    return keys


def check_cycles(submission: Submission) -> list[str]:
    """A step of admission: refuse a cycle of dependencies. Only an otherwise valid job is searched."""
    job = submission.job
    if not job.has_dependencies or submission.problems:
        return []
    circle = cycle(job, lambda job_id: submission.state.job(job.namespace, job_id))
    if not circle:
        return []
    return [f"depends_on: {cycle_text(job, circle)}"]
