"""Finds the new instances that ingress nodes must probe, and decides when one has been probed enough. Pure.

Theory: an open port does not show that a program serves, and a check on its own node does not show that an ingress node
can reach it. The list is independent of the routes in use, because a new instance may not be part of one yet.

Nor does a response show that it works. But a program may give an error at `/` for good reasons, so only one counts that
its predecessor does not give: a healthy instance if there is one, or else the last one that was new.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.model.monitoring.condition import Phase
from daemon.model.networking.ingress import (
    FirstProbe,
    FrontPage,
    IngressReport,
    ProbeResult,
    ServedPages,
    Transport,
    Upstream,
    front_page_request,
    probe_request,
)
from daemon.model.networking.route import Route
from daemon.server.controllers.ingress.backends import Backend, transport_of, upstream_of
from daemon.state.commands import AllocsProbed
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: with these, an ingress node has at least reached the instance.
_CONNECTED = frozenset({ProbeResult.RESPONDED, ProbeResult.TIMED_OUT, ProbeResult.CLOSED})


class NewInstance(NamedTuple):
    """An allocation that awaits its first probe."""

    alloc_id: str
    #: by route.
    probes: dict[str, FirstProbe]
    #: its tasks have started.
    is_due: bool
    #: it is not ready without a response. Otherwise its HTTP checks show that it serves, and a connection suffices.
    needs_response: bool
    #: those of `probes`.
    routes: tuple[Route, ...] = ()

    def front_pages(self, reports: Sequence[IngressReport]) -> Iterator[tuple[Route, FrontPage]]:
        """What it has given for each route's front page. Of several ingress nodes, the best result counts."""
        for route in self.routes:
            probe_id = self.probes[route.id].id
            pages = [report.front_pages[probe_id] for report in reports if probe_id in report.front_pages]
            if pages:
                yield route, max(pages, key=lambda page: is_served(route, page.status))

    def new_errors(self, reports: Sequence[IngressReport], served: Collection[str]) -> dict[str, int]:
        """By route, the statuses that keep it from being ready. `served`: see `served_routes`."""
        errors = {}
        for route, page in self.front_pages(reports):
            was_served = (
                is_served(route, page.reference_status) if page.reference_status else route.id in served
            )
            if was_served and not is_served(route, page.status):
                errors[route.id] = page.status
        return errors

    def has_responded(self, reports: Iterable[IngressReport]) -> bool:
        """Whether each of its probes has succeeded on some ingress node."""
        successes = {ProbeResult.RESPONDED} if self.needs_response else _CONNECTED
        open_ids = {probe.id for probe in self.probes.values()}
        for report in reports:
            open_ids = {
                probe_id for probe_id in open_ids if report.first_probes.get(probe_id) not in successes
            }
        return not open_ids


def is_served(route: Route, status: int) -> bool:
    return status != 0 and not route.is_error(status)


def _stored_routes(state: State, key: JobKey) -> tuple[str, ...]:
    row = state.table("served_pages").get(key)
    return row.routes if row is not None else ()


def served_routes(state: State, key: JobKey) -> set[str]:
    """The routes whose front page worked before the job's latest deployment, as far as anybody knows."""
    deployment = state.latest_deployment(*key)
    return set(_stored_routes(state, key)).difference(deployment.failing_routes if deployment else ())


def changed_pages(
    state: State, ready: Iterable[tuple[JobKey, NewInstance]], reports: Sequence[IngressReport]
) -> tuple[ServedPages, ...]:
    """The rows that change with these instances. A page without a response leaves open whether it works."""
    if state.feature_level < AllocsProbed.newer["served_pages"]:
        return ()
    by_job: dict[JobKey, set[str]] = {}
    for key, instance in ready:
        served = by_job.setdefault(key, set(_stored_routes(state, key)))
        for route, page in instance.front_pages(reports):
            if is_served(route, page.status):
                served.add(route.id)
            elif page.status:
                served.discard(route.id)
    return tuple(
        ServedPages(namespace=key[0], job_id=key[1], routes=tuple(sorted(served)))
        for key, served in by_job.items()
        if served != set(_stored_routes(state, key))
    )


def new_instances(state: State, job: Job, backends: Sequence[Backend]) -> list[NewInstance]:
    """The instances that await a first probe, in all versions of the job. `backends`: those of the job."""
    ids = [alloc.id for alloc in state.alloc_outlines(*job.key) if alloc.awaits_probe and not alloc.terminal]
    return [
        _new_instance(state, job, alloc, backends) for alloc in state.allocs_by_id(ids) if alloc is not None
    ]


def _reference(backends: Sequence[Backend], route: Route, transport: Transport) -> Upstream | None:
    for backend in backends:
        if backend.claim.route.id == route.id and backend.transport == transport:
            return next((each for each in backend.upstreams if each not in backend.fallbacks), None)
    return None


def _new_instance(state: State, job: Job, alloc: Allocation, backends: Sequence[Backend]) -> NewInstance:
    version = state.job_version(*job.key, alloc.job_version) or job
    group = version.group(alloc.task_group)
    if group is None:
        return NewInstance(alloc.id, {}, is_due=False, needs_response=False)
    probes, routes = {}, []
    for _, service, label in group.probed:
        candidates = [route for route in service.routes if route.gets_first_probe]
        route = next(filter(front_page_request, candidates), candidates[0])
        if (instance := upstream_of(state, alloc, group, label)) is None:
            continue
        transport = transport_of(job, group, route)
        has_http_check = any(check.type == "http" for check in service.checks)
        front_page = None if has_http_check else front_page_request(route)
        routes.append(route)
        probes[route.id] = FirstProbe(
            id=f"{alloc.id}:{instance.port}",
            instance=instance,
            request=probe_request(route, service),
            transport=transport,
            front_page=front_page,
            reference=_reference(backends, route, transport) if front_page else None,
        )
    # before that, a static port may still be its predecessor's
    offered = {service.service_name for service in state.services.offered(alloc.id) if service.is_usable}
    is_running = alloc.client_status is ClientStatus.RUNNING
    # the response must come from the tasks that a restart starts
    is_stopping = alloc.condition is not None and alloc.condition.phase is Phase.STOPPING
    is_offered = all(service.name in offered for _, service, _ in group.probed)
    is_due = is_running and is_offered and not is_stopping
    return NewInstance(alloc.id, probes, is_due, group.needs_first_response, tuple(routes))
