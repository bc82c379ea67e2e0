"""Finds the routes whose instances are away on purpose, and the last instances of routes that are stopping. Pure.

Theory: whoever stops an instance records why, and until when it may be absent. Only such a record makes requests wait.
The ingress nodes bound the wait, so nothing here must be derived again when time passes.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Phase
from daemon.model.networking.ingress import Departure, Upstream
from daemon.model.scheduling.stops import StopRecord
from daemon.server.controllers.ingress.backends import Backend, transport_of, upstream_of
from daemon.state.state import State


class Leaver(NamedTuple):
    """A departure, and where it would be listed in overtime."""

    departure: Departure
    by_pool: dict[str, Upstream]


def with_absences(state: State, job: Job, backends: Sequence[Backend], now_ns: int) -> list[Backend]:
    """The job's backends, of which those are marked that lack an instance because of planned work."""
    if all(backend.is_served or backend.claim.redirect_to for backend in backends):
        return list(backends)
    reverted = _groups_with_revert(state, job)
    returning = {
        alloc.task_group
        for alloc in state.alloc_outlines(*job.key)
        if _is_planned(_current_stop(alloc, outlasts_failure=alloc.task_group in reverted), now_ns)
    }
    wanted = {name for name in returning if job.running_group(name) is not None}
    marked = (backend._replace(is_awaited=backend.claim.group in wanted) for backend in backends)
    return [_without_untried(each) if each.claim.group in wanted & reverted else each for each in marked]


def _without_untried(backend: Backend) -> Backend:
    """Requests rather wait, if need be for the rollback, than be the first to find that a release gives errors."""
    return backend._replace(
        fallbacks=tuple(each for each in backend.fallbacks if each not in backend.untried)
    )


def _is_planned(stop: StopRecord | None, now_ns: int) -> bool:
    return stop is not None and stop.reason.is_planned_work and now_ns < stop.until_ns


def _current_stop(alloc: AllocOutline, *, outlasts_failure: bool) -> StopRecord | None:
    """The stop that explains why the allocation does not serve. A successor takes it over, until it fails."""
    if alloc.server_terminal:
        return alloc.stop if outlasts_failure or not alloc.next_allocation else None
    condition = alloc.condition
    if alloc.client_terminal or (condition is not None and condition.is_failing):
        return None
    if condition is not None and (condition.has_been_ready or condition.crash):
        return condition.stop
    return alloc.predecessor_stop


def _groups_with_revert(state: State, job: Job) -> set[str]:
    """The groups that get their former version back if their release fails, or are getting it."""
    deployment = state.latest_deployment(*job.key)
    if deployment is None or not (deployment.active or deployment.has_reverted(job)):
        return set()
    return {name for name, group in deployment.task_groups.items() if group.auto_revert}


def leavers_of(state: State, job: Job, backends: Sequence[Backend], now_ns: int) -> Iterator[Leaver]:
    """The job's stopping allocations whose routes have no other instance."""
    served = {backend.claim.route.id for backend in backends if backend.or_fallbacks().is_served}
    if backends and all(
        backend.claim.route.id in served or backend.claim.redirect_to for backend in backends
    ):
        return
    stopping = {alloc.id: alloc for alloc in state.alloc_outlines(*job.key) if _stop_id(alloc)}
    for alloc in filter(None, state.allocs_by_id(list(stopping))):
        version = state.job_version(*job.key, alloc.job_version) or job
        if (group := version.group(alloc.task_group)) is None:
            continue
        routes = [route for _, service, _ in group.routed for route in service.routes]
        if not routes or any(route.id in served for route in routes):
            continue
        instances = (upstream_of(state, alloc, group, label) for _, _, label in group.routed)
        departure = Departure(
            id=_stop_id(stopping[alloc.id]),
            alloc_id=alloc.id,
            instances=tuple(filter(None, instances)),
            hides_streams=any(route.sticky or route.protocol == "h2c" for route in routes),
        )
        was_working = _is_planned(_current_stop(stopping[alloc.id], outlasts_failure=True), now_ns)
        yield Leaver(departure, _places(state, alloc, version, group, backends) if was_working else {})


def _places(
    state: State, alloc: Allocation, version: Job, group: TaskGroup, backends: Sequence[Backend]
) -> dict[str, Upstream]:
    """The allocation's instances by pool. An edited route is left out, because it may not suit or protect them."""
    own = {
        (route, transport_of(version, group, route)): upstream_of(state, alloc, group, label)
        for _, service, label in group.routed
        for route in service.routes
    }
    found = {backend.pool: own.get((backend.claim.route, backend.transport)) for backend in backends}
    return {
        pool: instance for pool, instance in found.items() if instance is not None and not instance.is_canary
    }


def _stop_id(alloc: AllocOutline) -> str:
    """Tells the allocation's present stop from its earlier restarts; "": it is not stopping."""
    if alloc.client_terminal:
        return ""
    if alloc.server_terminal:
        return alloc.id
    condition = alloc.condition
    is_stopping = condition is not None and condition.phase is Phase.STOPPING
    return f"{alloc.id}:{condition.since_ns}" if condition is not None and is_stopping else ""
