"""Finds the instances of a job's routes. Pure.

Theory: an allocation serves the routes of its own job version, so a service or a port can be renamed in a deployment.
Its node reports only its health. The address comes from the scheduler, so a route cannot reach somebody else's port.

Traffic follows the instances. An edited route is retained while allocations of its version exist, and until a new route
has an instance, the old ones serve it. `daemon/model/networking/route_changes.py` says which routes belong together.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from daemon.health.conditions import condition_of
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Cause, Condition, Phase
from daemon.model.networking.addresses import host_port, parse_ip_without_zone
from daemon.model.networking.connect import AUTHORITY as MESH
from daemon.model.networking.ingress import IngressReport, Transport, Upstream
from daemon.model.networking.route import PORT_PREFIX, Claim, Route, backend_name
from daemon.model.networking.route_changes import RouteChanges, covering_claim, with_former_protection
from daemon.model.networking.service import Service
from daemon.model.node import Node
from daemon.state.state import State


class Backend(NamedTuple):
    """A claim with its healthy instances."""

    claim: Claim
    transport: Transport
    upstreams: tuple[Upstream, ...]
    #: only an older version of the job has this route, so any other job may take it.
    is_retained: bool = False
    #: instances that get requests only if there is no other.
    fallbacks: tuple[Upstream, ...] = ()
    #: instances that are tried if there is none of either kind. They do not make the route count as served.
    suspects: tuple[Upstream, ...] = ()
    #: there are canaries that need another transport or path than these instances.
    omits_canaries: bool = False
    #: the service in the job file.
    service: Service | None = None
    #: an instance is away on purpose, so requests wait if there is no other.
    is_awaited: bool = False
    #: the fallbacks that have yet to give their first response.
    untried: frozenset[Upstream] = frozenset()

    @property
    def is_served(self) -> bool:
        """Whether it has an instance that is no canary."""
        return not all(upstream.is_canary for upstream in self.upstreams)

    @property
    def targets(self) -> tuple[Upstream, ...]:
        """Where requests are sent."""
        return self.upstreams if self.is_served else (*self.upstreams, *self.suspects)

    def or_fallbacks(self) -> Backend:
        return self if self.is_served else self._replace(upstreams=(*self.upstreams, *self.fallbacks))

    def with_route(self, route: Route) -> Backend:
        return self._replace(claim=self.claim._replace(route=route))

    def served_by(self, other: Backend) -> Backend:
        """This claim with the instances of another, and its own canaries."""
        canaries = self.upstreams if self.transport == other.transport else ()
        upstreams = {
            *(each for each in canaries if each.is_canary),
            *(each for each in other.upstreams if not each.is_canary),
        }
        return self._replace(
            transport=other.transport,
            upstreams=tuple(sorted(upstreams)),
            fallbacks=other.fallbacks,
            suspects=other.suspects,
        )

    @property
    def pool(self) -> str:
        """The key under which ingress nodes look up the upstreams.

        It changes with the job, route or transport, so that an outdated Caddy configuration gets no unsuitable ones.
        """
        claim = self.claim
        return hashlib.sha256(
            repr((claim.namespace, claim.job_id, claim.route.id, self.transport)).encode()
        ).hexdigest()[:24]


def address_of(node: Node | None) -> str:
    """The address of a node's first network, or ""."""
    if node is None:
        return ""
    return next((network.ip for network in node.node_resources.networks), "")


def backends_of(state: State, job: Job) -> list[Backend]:
    """The backends of a job's routes, and of those that its older versions still serve."""
    instances = _Instances(state, job)
    backends = {claim.route.id: instances.backend(job, claim) for claim in job.claims}
    for number, groups in sorted(instances.groups.items(), reverse=True):
        version = state.job_version(*job.key, number)
        if version is None or version.claims == job.claims:
            continue
        changes = RouteChanges(version, job)
        former = {
            route_id: instances.backend(version, claim)
            for route_id, claim in changes.old.items()
            if claim.group in groups and changes.remains_of(claim)
        }
        for backend in former.values():
            _retain(backends, changes, backend)
        for claim in changes.new.values():
            _serve_meanwhile(backends, changes, claim, former)
    return list(backends.values())


class _Instances:
    """The healthy instances of a job's routes, of all versions."""

    def __init__(self, state: State, job: Job) -> None:
        #: job version -> its groups that have allocations besides canaries.
        self.groups: defaultdict[int, set[str]] = defaultdict(set)
        #: by route, and then by transport and `strip_path`, which are the same for all instances of a backend.
        self._upstreams: defaultdict[str, dict[tuple[Transport, bool], list[Upstream]]] = defaultdict(dict)
        self._fallbacks: set[Upstream] = set()
        self._untried: set[Upstream] = set()
        self._suspects: defaultdict[tuple[str, Transport, bool], list[Upstream]] = defaultdict(list)
        for alloc in state.allocs_by_job(*job.key, brief=True):
            # an allocation that has ended on its node still counts while its services are registered
            if alloc.terminal and not (alloc.client_terminal and alloc.id in state.services.rows):
                continue
            if not alloc.is_canary:
                self.groups[alloc.job_version].add(alloc.task_group)
            self._add(state, job, alloc)

    def _add(self, state: State, job: Job, alloc: Allocation) -> None:
        """Add an allocation to each of its routes: as a usable instance, a fallback or a suspect."""
        registered = state.services.of_alloc(alloc.id)
        is_node_reachable = bool(state.services.offered(alloc.id))
        if not registered:
            return
        version = state.job_version(*job.key, alloc.job_version)
        if version is None or (group := version.group(alloc.task_group)) is None:
            return
        for task, service, label in group.routed:
            suffix = f"-{service.name}-{service.port_label}"
            registrations = [
                each
                for each in registered
                if each.task == task and each.id.endswith(suffix) and each.may_work
            ]
            if not registrations or (upstream := upstream_of(state, alloc, group, label)) is None:
                continue
            is_usable = is_node_reachable and registrations[0].is_usable
            if is_usable and not alloc.is_canary and _is_last_resort(condition_of(state, alloc, group)):
                self._fallbacks.add(upstream)
                if alloc.awaits_probe and group.needs_first_response:
                    self._untried.add(upstream)
            for route in service.routes:
                kind = (transport_of(job, group, route), route.strip_path)
                usable = self._upstreams[route.id].setdefault(kind, [])
                if is_usable:
                    usable.append(upstream)
                elif not alloc.is_canary:
                    self._suspects[route.id, *kind].append(upstream)

    def backend(self, version: Job, claim: Claim) -> Backend:
        """The backend of a claim.

        If a deployment changes its transport or `strip_path`, the old kind is used until the new one has an instance.
        """
        route = claim.route
        kinds = self._upstreams[route.id]
        group = version.group(claim.group)
        routed = group.routed if group is not None else ()
        service = next((service for _, service, _ in routed if route in service.routes), None)
        declared = (transport_of(version, group, route), route.strip_path)
        choices = []
        for transport, strip_path in (declared, *kinds):
            usable = sorted(kinds.get((transport, strip_path), ()))
            upstreams = tuple(upstream for upstream in usable if upstream not in self._fallbacks)
            fallbacks = tuple(upstream for upstream in usable if upstream in self._fallbacks)
            suspects = tuple(sorted(self._suspects[route.id, transport, strip_path]))
            backend = Backend(
                claim, transport, upstreams, fallbacks=fallbacks, suspects=suspects, service=service
            )
            backend = backend._replace(untried=frozenset(self._untried.intersection(fallbacks)))
            choices.append(backend.with_route(replace(route, strip_path=strip_path)))
        chosen = max(choices, key=_preference)
        as_declared = choices[0]
        has_canaries = any(upstream.is_canary for upstream in as_declared.upstreams)
        return chosen._replace(omits_canaries=has_canaries and chosen is not as_declared)


def _is_last_resort(condition: Condition) -> bool:
    """Whether a route avoids a usable instance while it has others, as when its check warns or its backend starts."""
    if condition.phase is Phase.READY or condition.cause is Cause.OPTIONAL_CHECK:
        return False
    # a check that no route asks for takes no serving instance away
    return not (condition.cause is Cause.UNROUTED_CHECK and condition.phase is Phase.FAILING)


def _preference(backend: Backend) -> tuple[bool, bool, bool]:
    """A sort key: a backend with healthy instances is best, then one with fallbacks, then one with suspects."""
    return backend.is_served, backend.or_fallbacks().is_served, bool(backend.suspects)


def _retain(backends: dict[str, Backend], changes: RouteChanges, old: Backend) -> None:
    """Keep a route of an older job version in `backends`.

    If the new version has the route too, only its former protection is kept. Otherwise the old route is added, with
    its successor's instances if it has none, and it replaces a redirect with the same id.
    """
    route_id = old.claim.route.id
    if route_id in changes.new:
        if (current := backends.get(route_id)) is not None:
            backends[route_id] = current.with_route(
                with_former_protection(current.claim.route, old.claim.route)
            )
        return
    claim = changes.old[route_id]
    successor = changes.successor(claim)
    if not old.or_fallbacks().is_served and successor is not None and successor.route.id in backends:
        successor_backend = backends[successor.route.id]
        if successor_backend.or_fallbacks().is_served or not old.suspects:
            old = old.served_by(successor_backend)
    for route in changes.remains_of(claim):
        retained = old.with_route(route)._replace(is_retained=True)
        if route.id not in backends or backends[route.id].claim.redirect_to:
            backends[route.id] = retained
        _, *redirects = retained.claim.with_redirects()
        for redirect in redirects:
            backends.setdefault(redirect.route.id, Backend(redirect, Transport(), (), is_retained=True))


def _serve_meanwhile(
    backends: dict[str, Backend], changes: RouteChanges, claim: Claim, former: dict[str, Backend]
) -> None:
    """Let instances of an older job version serve a new route until it has instances of its own.

    They come from the old route that covered the same requests, or else from an old route of the same service.
    `former`: the backends of the older version, by route.
    """
    backend = backends.get(claim.route.id)
    if backend is None or backend.is_served or claim.route.id in changes.old:
        return
    route = backend.claim.route
    covering = changes.covering(route)
    old = former.get(covering.route.id) if covering is not None else None
    if old is None:
        old = _of_same_service(former, changes, claim, route.path)
        if old is None:
            return
    elif not old.claim.route.strips_prefix:
        route = replace(route, strip_path=False)
    elif not route.is_protected:
        # the old instances expect the old prefix to be stripped, so leave the requests to the old route
        del backends[route.id]
        return
    has_last_resort = backend.or_fallbacks().is_served or backend.suspects
    is_old_better = old.is_served or (old.suspects and not has_last_resort)
    if not is_old_better:
        return
    protection = old.claim.route
    if covering is None:
        # under another host name or prefix, the protected paths of the old instances would be open
        for other in former.values():
            moved = replace(other.claim.route, host=route.host)
            has_own_route = moved.id in changes.new and route.path == protection.path
            if other.claim.service == old.claim.service and not has_own_route:
                protection = with_former_protection(protection, other.claim.route)
    backends[route.id] = backend.with_route(with_former_protection(route, protection)).served_by(old)


def _of_same_service(
    former: dict[str, Backend], changes: RouteChanges, claim: Claim, path: str
) -> Backend | None:
    """One of the former backends of the claim's service, preferably with this path."""
    related = [other for other in former.values() if changes.is_same_service(other.claim, claim)]
    same_path = [other for other in related if other.claim.route.path == path]
    return next(iter(same_path or related), None)


def by_route(state: State, backends: Iterable[Backend]) -> dict[str, Backend]:
    """One backend for each route, in the order of their ids."""
    chosen: dict[str, Backend] = {}
    for backend in backends:
        if backend.is_retained and state.routes.conflicts([backend.claim]):
            continue
        rival = chosen.get(backend.claim.route.id)
        chosen[backend.claim.route.id] = backend if rival is None else _handed_over(state, rival, backend)
    return {
        route_id: backend.or_fallbacks()
        for route_id, backend in sorted(chosen.items())
        if not _is_premature(state, backend, chosen)
    }


def _is_premature(state: State, backend: Backend, backends: dict[str, Backend]) -> bool:
    """Whether a route that has never been deployed would take requests from another job before it can serve them."""
    claim = backend.claim
    if backend.is_served or claim.route.is_protected or claim.route.path == "/":
        return False
    if any(_has_deployed(version, claim) for version in state.job_versions(claim.namespace, claim.job_id)):
        return False
    above = covering_claim({route_id: other.claim for route_id, other in backends.items()}, claim.route)
    return above is not None and above.job_id != claim.job_id


def _has_deployed(version: Job, claim: Claim) -> bool:
    group = version.group(claim.group)
    needs_no_deployment = group is not None and not (group.update and group.update.max_parallel)
    has_route = any(own.route.id == claim.route.id for own in version.claims)
    return has_route and (version.stable or needs_no_deployment)


def _handed_over(state: State, *rivals: Backend) -> Backend:
    """Choose between two jobs with one route: the older serves it until the newer one's deployment has succeeded."""

    def job_of(backend: Backend) -> Job:
        job = state.job(backend.claim.namespace, backend.claim.job_id)
        assert job is not None
        return job

    old, new = sorted(rivals, key=lambda backend: job_of(backend).job_modify_index)
    if not old.is_served or (new.is_served and job_of(new).stable):
        return new
    if not new.claim.route.is_protected:
        return old
    # the old instances serve under the new job's claim, as the old job may lack access to the `basic_auth` variable
    return new.with_route(with_former_protection(new.claim.route, old.claim.route)).served_by(old)


def transport_of(job: Job, group: TaskGroup | None, route: Route) -> Transport:
    """How ingress nodes connect to the instances of a group."""
    if group is not None and group.has_own_network:
        return Transport(is_http2=route.protocol == "h2c", authority=MESH, server_name=backend_name(*job.key))
    return Transport(is_http2=route.protocol == "h2c")


def hanging_addresses(backend: Backend, reports: Iterable[IngressReport]) -> set[str]:
    """The addresses of the backend's instances that an ingress node has found to hang."""
    reported = {address for report in reports for address in report.hanging.get(backend.claim.route.id, ())}
    if not reported:
        return reported
    return reported & {host_port(instance.address, instance.port) for instance in backend.upstreams}


def allocs_at(state: State, claim: Claim, addresses: set[str]) -> Iterator[str]:
    """The ids of the allocations that serve a route at these addresses."""
    for alloc in state.allocs_by_job(claim.namespace, claim.job_id, brief=True):
        if alloc.terminal or (group := state.volumes.group_of(alloc)) is None:
            continue
        for _, _, label in group.routed:
            upstream = upstream_of(state, alloc, group, label)
            if upstream is not None and host_port(upstream.address, upstream.port) in addresses:
                yield alloc.id
                break


def upstream_of(state: State, alloc: Allocation, group: TaskGroup, label: str) -> Upstream | None:
    """Where ingress nodes reach the allocation's port with this label; None if it has no usable address."""
    if group.has_own_network:
        label = PORT_PREFIX + label
    port = next((each for each in alloc.allocated_resources.shared.ports if each.label == label), None)
    if port is None:
        return None
    address = address_of(state.node(alloc.node_id)) if port.host_ip in ("", "0.0.0.0", "::") else port.host_ip
    if not parse_ip_without_zone(address):
        return None
    return Upstream(address, port.value, alloc.node_id, alloc.is_canary)
