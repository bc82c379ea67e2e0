"""Job.Outcome: whether a version has worked, and what can be done now. daemon/health/outcomes/ decides."""

import asyncio
from collections.abc import Callable, Iterator

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.outcomes import OUTCOMES_SINCE, Action, Outcome
from daemon.health.deadlines import Deadlines
from daemon.health.job_health import totals_of
from daemon.health.outcomes.aftermath import job_outcome
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobStatus, JobType
from daemon.model.errors import Conflict, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.releases.deployment import is_to_retry
from daemon.model.runs.job_kinds import is_parent
from daemon.model.server import upgrade_advice
from daemon.model.suggestions import in_namespace
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.ingress.status import Status
from daemon.server.endpoints.base import Endpoints
from daemon.server.endpoints.jobs.rollbacks import rollback_target
from daemon.server.endpoints.storage.data_rollback import usual_backup
from daemon.server.queries import WAIT_MAX_S, namespace_of
from daemon.state.state import State
lazy from daemon.server.batch.retries import failed_jobs

_TOPICS = ("jobs", "evals", "deployments", "allocs")
#: between two reads for one follower. A read goes through the job's allocations, which may be changing all the time.
_PAUSE_S = 0.02
_PAUSE_PER_ALLOC_S = 0.0001


class OutcomeEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_OUTCOME)
    async def outcome(self, request: api.JobOutcomeQuery, call: Call) -> api.JobOutcomeResponse:
        """Raises: NotFound; Unavailable, until all servers are upgraded. Commands ask that before they write."""
        state = self._context.state
        # a new cluster has a low level too, until its servers have met
        has_old_server = any(server.feature_level < OUTCOMES_SINCE for server in state.servers())
        if has_old_server and state.feature_level < OUTCOMES_SINCE:
            raise Unavailable(
                f"not every server can report the outcome of a change yet; {upgrade_advice(state.servers())}",
                too_old=True,
            )
        if request.min_query_index > 0:
            answer = await self._next_answer(request, call)
        else:
            answer, _ = self._read(request, call)
        job = _current(state, request)
        return replace(answer, index=self._index(), actions=tuple(_actions(state, job)))

    async def _next_answer(self, request: api.JobOutcomeQuery, call: Call) -> api.JobOutcomeResponse:
        """The index does not say enough, because time changes the answer too."""
        context = self._context
        until_s = context.clock.mono_s() + min(WAIT_MAX_S, request.max_query_time_ns / NS_PER_S or WAIT_MAX_S)
        totals = totals_of(context.state, _current(context.state, request))
        pause_s = _PAUSE_S + _PAUSE_PER_ALLOC_S * (totals.running + totals.starting + totals.complete)
        await asyncio.sleep(pause_s)
        first, stable_s = self._read(request, call)
        if first.is_final or self._index() > request.min_query_index:
            return first
        answer = first
        while answer == first and (left_s := until_s - context.clock.mono_s()) > 0:
            await context.waiters.wait(_TOPICS, min(left_s, stable_s))
            await asyncio.sleep(pause_s)
            answer, stable_s = self._read(request, call)
        return answer

    def _index(self) -> int:
        state = self._context.state
        return max(state.restored_index, *map(state.table_index, _TOPICS))

    def _read(self, request: api.JobOutcomeQuery, call: Call) -> tuple[api.JobOutcomeResponse, float]:
        """The answer, and for how many seconds it stays true without a change of the state."""
        state, clock = self._context.state, self._context.clock
        job = _current(state, request)
        routes = []
        if job.claims and not request.skips_routes:
            status = Status(state, self._leader().routes, clock.wall_ns())
            routes = [route for _, route in status.of_job(job)]
        deadlines = Deadlines(clock.now_ns())
        quotes = call.rights.has("read-logs", job.namespace)
        answer = job_outcome(state, job, request, deadlines, quotes=quotes, routes=routes)
        return _in_namespace(answer, job.namespace), (deadlines.next_ns - deadlines.now_ns) / NS_PER_S


def _current(state: State, request: api.JobOutcomeQuery) -> Job:
    """Raises: NotFound."""
    if (job := state.job(namespace_of(request.namespace), request.id)) is None:
        raise NotFound(f'there is no job "{request.id}"', job_id=request.id)
    return job


def _in_namespace(answer: api.JobOutcomeResponse, namespace: str) -> api.JobOutcomeResponse:
    """The UIs show the suggested commands as they are."""

    def completed(outcome: Outcome) -> Outcome:
        details = tuple(in_namespace(line, namespace) for line in outcome.details)
        warnings = tuple(in_namespace(line, namespace) for line in outcome.warnings)
        return replace(outcome, details=details, warnings=warnings)

    return replace(
        answer,
        outcome=completed(answer.outcome),
        revert=answer.revert and completed(answer.revert),
        data_warning=in_namespace(answer.data_warning, namespace),
    )


def _actions(state: State, job: Job) -> Iterator[Action]:
    """Each is asked of the code that would carry it out."""
    if not (job.parent_id or job.has_workspace):
        if _is_accepted(lambda: rollback_target(state, job, with_data=False)):
            yield Action.ROLL_BACK
        if _is_accepted(lambda: usual_backup(state, job, rollback_target(state, job, with_data=True))):
            yield Action.ROLL_BACK_WITH_DATA
    latest = state.latest_deployment(*job.key)
    if job.type in (JobType.BATCH, JobType.SYSBATCH):
        # that reads all allocations, so it is not asked while the work goes well
        goes_well = job.status is JobStatus.RUNNING and not (is_parent(job) or totals_of(state, job).failed)
        if not goes_well and _is_accepted(lambda: failed_jobs(state, job)):
            yield Action.RETRY
    elif latest is not None and latest.job_version == job.version and not job.stop:
        if is_to_retry(latest):
            yield Action.RETRY
        if latest.active and latest.needs_promotion:
            yield Action.PROMOTE
        if latest.active:
            yield Action.FAIL


def _is_accepted(prepare: Callable[[], object]) -> bool:
    try:
        prepare()
    except Conflict, NotFound:
        return False
    return True
