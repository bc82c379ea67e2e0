"""Job.Launches: counts and lists the launches of a job by outcome."""

import shlex
from collections import Counter
from collections.abc import Set

from daemon.aio.time_slice import TimeSlice
from daemon.api import catalog as api
from daemon.model.enums import JobStatus
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_parent
from daemon.model.summary import LAUNCH_OUTCOMES, LaunchCounts
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import PAGE_MAX, blocking_in_turns, find_job
from daemon.state.state import State
lazy from daemon.server.why.job import cause_of_failure


class LaunchListEndpoints(Endpoints):
    """The handler of Job.Launches."""

    @handles(api.JOB_LAUNCHES)
    async def launches(self, request: api.LaunchListRequest, call: Call) -> api.LaunchListResponse:
        """The launches that the state still has. Raises: InvalidInput."""
        _check_request(request, call.target)

        async def read() -> api.LaunchListResponse:
            parent = find_job(self._context.state, *call.target.key)
            return await self._page(request, parent)

        return await blocking_in_turns(self._context, request, read, "jobs")

    async def _page(self, request: api.LaunchListRequest, parent: Job) -> api.LaunchListResponse:
        state = self._context.state
        index = state.table_index("jobs")
        size = request.per_page if 0 < request.per_page <= PAGE_MAX else PAGE_MAX
        is_first_page = not request.next_token
        meta_keys = _dispatch_keys(state, parent)
        time_slice = TimeSlice(self._context.clock.mono_s)
        counts: Counter[str] = Counter()
        stubs: list[api.LaunchStub] = []
        next_token = ""
        for launch_id in _launch_ids(state, parent, from_index=int(request.next_token or 0)):
            await time_slice.yield_if_used()
            launch = state.job(parent.namespace, launch_id)
            if launch is None:
                continue
            outcome = state.launch_outcome(launch)
            counts[outcome] += 1
            if next_token or request.outcome not in ("", outcome):
                continue
            if len(stubs) < size:
                stubs.append(_stub(state, launch, outcome, _dispatch_meta(launch, parent, meta_keys)))
                continue
            next_token = str(launch.create_index)
            if not is_first_page:
                break
        return api.LaunchListResponse(
            index=index,
            next_token=next_token,
            launches=tuple(stubs),
            counts=LaunchCounts(**counts) if is_first_page else None,
        )


def _check_request(request: api.LaunchListRequest, job: Job) -> None:
    if not is_parent(job):
        raise InvalidInput(
            f"job {job.id!r} has no launches, because it is neither periodic nor parameterized; "
            f"`encamp job status {shlex.quote(job.id)}` shows its allocations"
        )
    if request.outcome and request.outcome not in LAUNCH_OUTCOMES:
        raise InvalidInput(
            f"there is no outcome {request.outcome[:64]!r}; there are: {', '.join(LAUNCH_OUTCOMES)}"
        )
    token = request.next_token
    if token and not (token.isdecimal() and len(token) < 20):
        raise InvalidInput(f"{token[:64]!r} is not the token of a page of launches; ask for the first page")


def _launch_ids(state: State, parent: Job, *, from_index: int) -> list[str]:
    """The oldest first."""
    children = state.children(*parent.key)
    if children is None:
        return []
    launches = filter(None, (state.job(parent.namespace, launch_id) for launch_id in children.ids))
    by_age = sorted((launch.create_index, launch.id) for launch in launches)
    return [launch_id for create_index, launch_id in by_age if create_index >= from_index]


def _dispatch_keys(state: State, parent: Job) -> set[str]:
    """The keys of meta that a dispatch may give, also those of earlier versions."""
    configs = filter(None, (version.parameterized_job for version in state.job_versions(*parent.key)))
    return {key for config in configs for key in (*config.meta_required, *config.meta_optional)}


def _dispatch_meta(launch: Job, parent: Job, keys: Set[str]) -> dict[str, str]:
    """A launch also has the meta of its parent, and an empty value for each optional key that was not given."""
    if not launch.dispatched:
        return {}
    return {
        key: value for key, value in launch.meta.items() if value and (key in keys or key not in parent.meta)
    }


def _stub(state: State, launch: Job, outcome: str, meta: dict[str, str]) -> api.LaunchStub:
    has_ended = launch.status is JobStatus.DEAD
    return api.LaunchStub(
        id=launch.id,
        outcome=outcome,
        submit_time_ns=state.calendar.day_ns(launch.submit_time_ns),
        end_time_ns=state.calendar.day_ns(launch.status_time_ns) if has_ended else 0,
        meta=meta,
        cause=cause_of_failure(state, launch) if outcome == "failed" else "",
    )
