"""The controller of releases on probation: asks `probation.py` about each of them, and fails those that are broken.

Theory: it polls, because few releases are on probation at a time, and their verdict also depends on nodes and
evaluations. The end of a probation needs no log entry: the deployment has its time.
"""

import logging
from collections.abc import Callable

from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.responses import Responses
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.deployments.probation import Release
from daemon.server.controllers.deployments.rollback import failure_command
from daemon.server.controllers.subscriptions import Changed, Subscription, on_deployments

INTERVAL_S = 1.0


class ProbationController(Controller):
    """Follows the deployments that have a probation, until that is over."""

    work = "probations"
    log = logging.getLogger("encamp.deployments")
    failure = "failing a release was refused and will be re-evaluated"
    pause_s = 0.01

    def __init__(self, context: ServerContext, responses_of: Callable[[Job], Responses]) -> None:
        super().__init__(context)
        self._responses_of = responses_of
        self._watched: set[str] = set()

    def reset(self) -> None:
        """Watch every deployment that has a probation. The first pass drops those that are over."""
        self._watched = {row.id for row in self._context.state.deployments() if row.has_probation}

    def subscriptions(self) -> list[Subscription]:
        return [on_deployments(self._observe)]

    def _observe(self, deployments: Changed[Deployment]) -> None:
        for _, row in deployments:
            if row is not None and row.id not in self._watched and row.has_probation:
                self._watched.add(row.id)
                self.wake()

    async def reconcile(self) -> float | None:
        """Judge each release."""
        for deployment_id in sorted(self._watched):
            row = self._context.state.deployment(deployment_id)
            if row is not None and (row.active or row.is_on_probation(self._context.clock.now_ns())):
                await self._attempt_for(Subject.job(row.namespace, row.job_id), self._judge, row)
            else:
                self._watched.discard(deployment_id)
        return INTERVAL_S if self._watched else None

    async def _judge(self, row: Deployment) -> None:
        context = self._context
        now_ns = context.clock.now_ns()
        job = context.state.job_version(row.namespace, row.job_id, row.job_version)
        if job is None:
            return
        fail = Release(context.state, row, job, now_ns).failure(self._responses_of(job))
        if fail is not None:
            self.log.warning(
                "release %s of job %s/%s fails: %s", row.id, row.namespace, row.job_id, fail.description
            )
            await context.propose(
                failure_command(context.state, row, fail, context.deployment_evaluation(row), now_ns)
            )
