"""The controller of multiregion jobs: polls the other regions while a rollout is open, and advances this one's part."""

import asyncio
import logging
from contextlib import suppress

from daemon.api.rollouts import ROLLOUT_PHASES, RolloutPhasesRequest
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, EncampError
from daemon.model.monitoring.fault import Subject
from daemon.model.releases.rollout import Phase, Rollout
from daemon.model.runs.job_kinds import is_parent
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.launches.periodic import next_ns
from daemon.server.controllers.multiregion.rules import ABSENT, SILENT, Step, next_step, own_step
from daemon.server.controllers.subscriptions import Subscription, on_topic
from daemon.server.routing.to_region import RegionRouter
from daemon.state.commands.deployments import RolloutAdvance

POLL_S = 1.0
_CALL_S = 5.0


class RolloutController(Controller):
    """Advances the open rollouts."""

    work = "multiregion deployments"
    log = logging.getLogger("encamp.multiregion")
    failure = "advancing a multiregion deployment failed and will be retried"

    def __init__(self, context: ServerContext, regions: RegionRouter) -> None:
        super().__init__(context)
        self._regions = regions

    def subscriptions(self) -> list[Subscription]:
        return [on_topic("rollouts", self.wake)]

    async def reconcile(self) -> float | None:
        """Ask each region once about all open rollouts."""
        state = self._context.state
        own = self._context.region
        rows = sorted(
            (each for each in state.table("rollouts").values() if each.is_open), key=lambda each: each.key
        )
        names = sorted({name for row in rows for name in row.multiregion.names} - {own})
        answers = await asyncio.gather(*(self._ask(name, rows) for name in names))
        for row in rows:
            others = {
                name: SILENT if phases is None else phases.get(row.id, ABSENT)
                for name, phases in zip(names, answers, strict=True)
            }
            await self._attempt_for(Subject.job(*row.key), self._advance, row, others)
        return POLL_S if rows else None

    async def _advance(self, row: Rollout, others: dict[str, str]) -> None:
        own = self._context.region
        if own in row.multiregion.names:
            step = next_step(row, own, own_step(self._context.state, row), others)
        else:
            step = Step(Phase.FAILED, "this region was renamed")
        if step != Step(row.phase, row.description):
            # a conflict means that the rollout was replaced while the other regions were being asked
            with suppress(Conflict):
                await advance(self._context, row, step)

    async def _ask(self, region: str, rows: list[Rollout]) -> dict[str, Phase] | None:
        """The phases of these rollouts in another region, by id; None if it does not answer."""
        asked = tuple((*row.key, row.id) for row in rows if region in row.multiregion.names)
        try:
            request = RolloutPhasesRequest(rollouts=asked)
            return (await self._regions.call(region, ROLLOUT_PHASES, request, timeout_s=_CALL_S)).phases
        except EncampError as error:
            self.log.debug("region %s does not report its progress: %s", region, error)
            return None


async def advance(context: ServerContext, row: Rollout, step: Step) -> int:
    """Propose a step. Returns its index. Raises: Conflict, when the rollout has changed."""
    starts = row.phase is Phase.PENDING and step.phase is Phase.RUNNING
    job = row.job if starts else context.state.job(*row.key)
    evaluation = None
    ends = step.phase in (Phase.SUCCESSFUL, Phase.FAILED)
    if job is not None and not is_parent(job) and (starts or ends):
        evaluation = context.evaluation(job, Trigger.JOB_REGISTER if starts else Trigger.DEPLOYMENT_WATCHER)
    command = RolloutAdvance(
        time_ns=context.clock.now_ns(),
        namespace=row.namespace,
        job_id=row.job_id,
        modify_index=row.modify_index,
        phase=step.phase,
        description=step.description,
        evaluation=evaluation,
        next_launch_ns=next_ns(job, None, context.clock.wall_ns()) if starts and job is not None else 0,
    )
    return (await context.propose(command)).index
