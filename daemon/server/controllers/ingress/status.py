"""Says whether routes and ingress nodes work, and why not. Pure."""

import shlex
from collections.abc import Iterator, Mapping
from itertools import starmap
from typing import NamedTuple

from daemon.api.ingress import CertificateStatus, IngressNode, RouteStatus
from daemon.health.job_health import Assessment
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobPhase
from daemon.model.job import Job
from daemon.model.monitoring.alert import Alert
from daemon.model.networking.addresses import host_port, is_loopback
from daemon.model.networking.ingress import CHALLENGE_PATH, HostCertificate, IngressReport, ProbeResult
from daemon.model.networking.route import ACME, NO_TLS, TLS_MODES, Claim, Route
from daemon.model.node import Node
from daemon.model.releases.responses import PageError
from daemon.model.suggestions import in_namespace
from daemon.model.wording import some_names
from daemon.server.controllers.ingress.backends import Backend, address_of
from daemon.server.controllers.ingress.failures import error_share, failed_probes, hanging_instances
from daemon.server.controllers.ingress.first_probes import served_routes
from daemon.server.controllers.ingress.routes import RouteController
from daemon.state.job_index import JobKey
from daemon.state.state import State

_DAY_NS = 86400 * NS_PER_S
#: nobody renews the certificate of a variable but its owner.
_WARNING_NS = 14 * _DAY_NS
_NO_NODE = "there is no ingress node; enable client.ingress on a node, and run `encamp ingress approve NODE`"
_NO_ACCOUNT = (
    "browsers will warn until an operator runs `encamp ingress acme`; "
    'for clients that trust `encamp ingress ca`, set tls = "cluster"'
)
#: what follows the name of an ingress node whose probes have failed. `{}`: the addresses of the instances.
_PROBE_PROBLEMS = {
    ProbeResult.UNREACHABLE: (
        "cannot connect to {}; open the dynamic ports in the firewall, or, if that node is behind NAT, "
        "{remedy_for_nat}"
    ),
    ProbeResult.REFUSED: "finds nothing that listens at {}; check the port and the address on which the task listens",
    ProbeResult.CLOSED: (
        "gets no response from {}, which closes the connection; check the port and the task's logs, or set "
        "probe = false in the route if the task rejects OPTIONS requests"
    ),
    ProbeResult.TIMED_OUT: "gets no response from {}, which accepts the connection; see the task's logs",
}


class _FailedProbe(NamedTuple):
    node_name: str
    address: str
    result: ProbeResult


def _described(state: State, probes: list[_FailedProbe]) -> list[str]:
    """One sentence about the probes that have ended like the first; none if there are none."""
    if not probes:
        return []
    first = probes[0]
    addresses = {probe.address for probe in probes if probe.result is first.result}
    remedy = "see `encamp cluster network status`, and `encamp cluster status` for its firewall"
    if state.private_network.settings is None:
        remedy = "turn the private network on with `encamp cluster network enable`"
    problem = _PROBE_PROBLEMS[first.result].format(some_names(list(addresses)), remedy_for_nat=remedy)
    return [f"ingress node {first.node_name} {problem}"]


def route_warnings(state: State, job: Job) -> Iterator[str]:
    """Warn where another job wants another certificate for the same host name."""
    for claim in job.claims:
        for other in state.routes.others(claim):
            both_use_tls = NO_TLS not in (claim.route.tls, other.route.tls)
            if both_use_tls and claim.route.tls != other.route.tls:
                first = min(claim.route, other.route, key=lambda each: each.id)
                yield f"job {other.job_id!r} has another tls for {first.host}; that of the route {first.id} is used"


def _instances(backend: Backend) -> int:
    """How many instances get the route's requests."""
    if backend.claim.route.canary_percent:
        return len(backend.upstreams)
    return sum(not upstream.is_canary for upstream in backend.upstreams)


def _alert(claim: Claim, name: str, summary: str, *, is_critical: bool) -> Alert:
    return Alert(
        id=f"route/{name}",
        summary=summary,
        critical=is_critical,
        namespace=claim.namespace,
        job_id=claim.job_id,
        details=(f"See `encamp route status {shlex.quote(claim.route.id)}`.",),
    )


class Status:
    """The status of routes and ingress nodes at one moment. `now_ns` is the time of day."""

    def __init__(self, state: State, routes: RouteController, now_ns: int) -> None:
        routes.refresh()
        self._state = state
        self._view = state.routes
        self._routes = routes
        self._now_ns = now_ns
        known = routes.nodes()
        self.nodes = sorted((self._node(node, report) for node, report in known), key=lambda node: node.name)
        self._lost = {node.id for node, _ in known if node.lost}
        self._public_ports = {node.id: report.public_ports for node, report in known if report}
        self._reports = [(node.name, report) for node, report in known if report and routes.is_approved(node)]

    @property
    def is_broken(self) -> bool:
        """There are approved ingress nodes, and none of them works."""
        approved = [node for node in self.nodes if node.approved]
        return bool(approved) and all(node.problem for node in approved)

    def _node(self, node: Node, report: IngressReport | None) -> IngressNode:
        approved = self._routes.is_approved(node)
        if not approved:
            problem = f"it is not approved; run `encamp ingress approve {node.name}`"
        elif node.lost:
            problem = f"it is {node.status}"
        elif report is None:
            problem = (
                "" if self._routes.is_new else "its agent does not respond, or does not enable client.ingress"
            )
        elif self._routes.is_stuck(node.id):
            problem = report.problem or "it does not load the current routes; see the log of its agent"
        else:
            problem = report.problem
        return IngressNode(
            id=node.id,
            name=node.name,
            address=address_of(node),
            approved=approved,
            http_port=report.http_port if report else 0,
            https_port=report.https_port if report else 0,
            current=report is not None and report.version == self._routes.config_version,
            problem=problem,
        )

    def _certificate(self, host: str) -> CertificateStatus:
        """The status of a host name's certificate, with what is wrong with it or its renewal."""
        served = self._routes.served[host]
        problem = served.problem
        next_ns = 0
        left_ns = served.expires_ns - self._now_ns
        is_from_variable = served.source not in ("", *TLS_MODES)
        if served.wanted == ACME and self._view.settings.acme is not None:
            row = self._view.certificates.get(f"{ACME}/{host}") or HostCertificate(id="")
            problem = row.attempts.problem
            next_ns = row.attempts.next_ns or row.renew_ns
            renewal_period_ns = row.expires_ns - row.renew_ns
            if not problem and row.chain and left_ns < renewal_period_ns // 2:
                problem = "its renewal is overdue; see `encamp ingress status`"
        elif self._lacks_account(host):
            problem = _NO_ACCOUNT
        elif not problem and (served.source == ACME or is_from_variable):
            if left_ns < 0:
                problem = "it has expired"
            elif left_ns < _WARNING_NS:
                problem = "it expires within two weeks, and is not renewed automatically"
        return CertificateStatus(
            source=served.source,
            expires=served.expires_ns // NS_PER_S,
            problem=problem,
            next_attempt=next_ns // NS_PER_S,
        )

    def _lacks_account(self, host: str) -> bool:
        """Whether the host name waits for an ACME account, which the operator may not want."""
        served = self._routes.served[host]
        return served.wanted == ACME and served.source != ACME and self._view.settings.acme is None

    def route(self, backend: Backend) -> RouteStatus:
        """The status of one route, with all its problems, the worst first."""
        claim = backend.claim
        route = claim.route
        nodes = [node for node in self.nodes if node.approved] or self.nodes
        working = [node for node in nodes if not node.problem]
        instances = _instances(backend)
        reports = [report for _, report in self._reports]

        fatal = self._fatal_problems(backend)
        problems = fatal + self._lesser_problems(backend, nodes)
        failure = self._routes.failure_of(backend, reports) if instances else None
        if failure is not None and self._unreachable(backend):
            # that problem has the remedy, and the task's log knows nothing of requests that never arrive
            problems.append(failure.text)
        elif failure is not None:
            problems.append(f"{failure.text}; see `encamp job logs -stderr {shlex.quote(claim.job_id)}`")
        certificate = self._certificate(route.host) if route.tls != NO_TLS else None
        if certificate is not None and certificate.problem:
            problems.append(f"certificate: {certificate.problem}")

        all_requests_fail = failure is not None and failure.is_total
        awaits_certificate = certificate is not None and self._is_awaited(route.host, certificate)
        if fatal or not working or all_requests_fail or self.certificate_fault(route):
            status = "unavailable"
        elif awaits_certificate or not all(node.current for node in working):
            status = "pending"
        elif problems:
            status = "degraded"
        else:
            status = "ready"
        rate = sum(report.rates.get(route.id, 0) for report in reports if report.rates)
        return RouteStatus(
            id=route.id,
            url=self._url(route, working or nodes),
            status=status,
            route=route,
            namespace=claim.namespace,
            job_id=claim.job_id,
            service=claim.service,
            redirect_to=claim.redirect_to,
            instances=instances,
            certificate=certificate,
            requests_per_second=round(rate, 1),
            error_percent=round(100 * error_share(route.id, reports), 1),
            problems=tuple(in_namespace(problem, claim.namespace) for problem in problems),
            needs_operator=self._needs_operator(route),
            outdated_nodes=tuple(node.name for node in nodes if node.approved and not node.current),
            in_maintenance=self._is_in_maintenance(claim),
            errors=tuple(
                f"{name}: {each.errors[route.id]}" for name, each in self._reports if route.id in each.errors
            ),
        )

    def _is_in_maintenance(self, claim: Claim) -> bool:
        return self._view.maintenance(claim.namespace, claim.job_id) is not None

    def _needs_operator(self, route: Route) -> bool:
        """A development agent has no clients but its user, and often no Caddy."""
        if self._routes.is_development:
            return False
        lacks_certificate = route.tls != NO_TLS and self._lacks_acme_certificate(route.host)
        lacks_node = not any(node.approved for node in self.nodes)
        return (
            lacks_node
            or lacks_certificate
            or route.id in self._routes.problems
            or bool(self.certificate_fault(route))
        )

    def _lacks_acme_certificate(self, host: str) -> bool:
        """Whether it has no account, or its order has failed, as for a name that leads elsewhere."""
        served = self._routes.served[host]
        return served.wanted == ACME and served.source != ACME and bool(self._certificate(host).problem)

    def _fatal_problems(self, backend: Backend) -> list[str]:
        """The problems that each make a route unavailable."""
        claim = backend.claim
        problems = []
        if not self.nodes:
            problems.append(_NO_NODE)
        if not (_instances(backend) or claim.redirect_to or self._is_in_maintenance(claim)):
            problems.append(f"there is no healthy instance; see `encamp job why {shlex.quote(claim.job_id)}`")
        if problem := self._routes.problems.get(claim.route.id):
            problems.append(problem)
        return problems

    def _lesser_problems(self, backend: Backend, nodes: list[IngressNode]) -> list[str]:
        """The problems of single ingress nodes, instances and settings."""
        problems = [f"ingress node {node.name}: {node.problem}" for node in nodes if node.problem]
        problems += [
            f"ingress node {name}: {report.warning}" for name, report in self._reports if report.warning
        ]
        problems += self._unreachable(backend)
        problems += self._hanging(backend)
        problems += _described(self._state, self._failed_first_probes(backend, needs_response=True))
        problems += self._without_effect(backend)
        return problems

    def _is_awaited(self, host: str, certificate: CertificateStatus) -> bool:
        """Whether the host name has no certificate yet, or the wanted one is on its way."""
        if not certificate.source:
            return True
        return not certificate.problem and certificate.source != self._routes.served[host].wanted

    def _url(self, route: Route, nodes: list[IngressNode]) -> str:
        """The URL of a route, with the lowest port on which one of these nodes serves it."""
        scheme, usual = ("http", 80) if route.tls == NO_TLS else ("https", 443)
        ports = []
        for node in nodes:
            http_port, https_port = self._public_ports.get(node.id) or (node.http_port, node.https_port)
            ports.append(http_port if route.tls == NO_TLS else https_port)
        port = min((port for port in ports if port), default=usual)
        authority = route.host if port == usual else f"{route.host}:{port}"
        return f"{scheme}://{authority}{route.path}"

    def _without_effect(self, backend: Backend) -> Iterator[str]:
        """Problems about settings of the route that have no effect."""
        route = backend.claim.route
        if route.canary_percent and backend.omits_canaries:
            yield (
                "its canaries get no requests despite canary_percent, because this version also changes strip_path, "
                "protocol or the network mode; test them at their own addresses before you promote them"
            )
        if f"{route.path}/" == CHALLENGE_PATH and self._view.settings.acme is not None:
            others = (backend.claim.route for backend in self._routes.backends.values())
            if any(other.host == route.host and other.tls == ACME for other in others):
                yield f'it gets no challenges, because a route of {route.host} has tls = "acme"; choose another tls'

    def _hanging(self, backend: Backend) -> list[str]:
        claim = backend.claim
        reported = hanging_instances(backend, [report for _, report in self._reports])
        if not reported:
            return []
        return [
            f"{len(reported)} of {len(backend.upstreams)} instances pass their checks but respond to no request "
            f"({', '.join(reported[:3])}); if long requests occupy their workers, add workers; otherwise run "
            f"`encamp job restart {shlex.quote(claim.job_id)}`, and add an HTTP check with check_restart"
        ]

    def of_job(self, job: Job) -> Iterator[tuple[str, RouteStatus]]:
        """The job's routes, each with the name of its group."""
        for backend in self._routes.backends.values():
            if (backend.claim.namespace, backend.claim.job_id) == job.key:
                yield backend.claim.group, self.route(backend)

    def awaited_responses(self, job: Job) -> Iterator[str]:
        """Why instances of the job have not given their first response, by route."""
        for backend in self._routes.backends.values():
            if (backend.claim.namespace, backend.claim.job_id) == job.key:
                for problem in _described(
                    self._state, self._failed_first_probes(backend, needs_response=True)
                ):
                    yield f"An instance of {backend.claim.route.id} is not ready before it responds: {problem}."
        reports = [report for _, report in self._reports]
        served = served_routes(self._state, job.key)
        for instance in self._routes.new_instances.get(job.key, ()):
            for error in starmap(PageError, instance.new_errors(reports, served).items()):
                yield f"Allocation {instance.alloc_id[:8]} is not ready: it {error.text}; see its logs."

    def _unreachable(self, backend: Backend) -> list[str]:
        """Why some ingress nodes cannot reach the route's instances; at most one problem."""
        loopback_nodes = {
            each.node_id for each in backend.upstreams if each.node_id and is_loopback(each.address)
        }
        working_ids = [node.id for node in self.nodes if not node.problem]
        # an ingress node reaches a loopback address only if it is its own
        if any(loopback_nodes - {node_id} for node_id in working_ids):
            return ["an instance has a loopback address, which the other ingress nodes cannot reach"]
        results = self._failed_first_probes(backend, needs_response=False)
        for name, report in self._reports:
            results += [_FailedProbe(name, *probe) for probe in failed_probes(backend, report).items()]
        unconnected = (ProbeResult.UNREACHABLE, ProbeResult.REFUSED)
        return _described(self._state, [probe for probe in results if probe.result in unconnected])

    def _failed_first_probes(self, backend: Backend, *, needs_response: bool) -> list[_FailedProbe]:
        """Those of the route's new instances that are not ready without a response, or of the others."""
        claim = backend.claim
        results = []
        for instance in self._routes.new_instances.get((claim.namespace, claim.job_id), ()):
            probe = instance.probes.get(claim.route.id)
            if probe is None or instance.needs_response != needs_response:
                continue
            address = host_port(probe.instance.address, probe.instance.port)
            for name, report in self._reports:
                result = report.first_probes.get(probe.id)
                if result is not None and result is not ProbeResult.RESPONDED:
                    results.append(_FailedProbe(name, address, result))
        return results

    def alerts(self, healths: Mapping[JobKey, Assessment]) -> Iterator[Alert]:
        """The alerts about ingress nodes, routes and certificates."""
        yield from self._node_alerts()
        yield from self._route_alerts(healths)
        yield from self._certificate_alerts()

    def _node_alerts(self) -> Iterator[Alert]:
        """The alerts about ingress nodes, except for lost ones, which have an alert of their own."""
        backends = self._routes.backends
        approved = [node for node in self.nodes if node.approved]
        if backends and not self._routes.is_new and not approved:
            yield Alert(id="cluster/ingress", summary=_NO_NODE, critical=True)
        for node in approved:
            if backends and node.problem and node.id not in self._lost:
                yield Alert(
                    id=f"node/{node.name}/ingress",
                    summary=f"ingress node {node.name}: {node.problem}",
                    critical=True,
                    node_id=node.id,
                    details=("See `encamp ingress status`.",),
                )
        working = {node.name: node.id for node in approved if not node.problem}
        for name, report in self._reports:
            if report.warning and name in working:
                summary = f"ingress node {name}: {report.warning}"
                yield Alert(id=f"node/{name}/ingress", summary=summary, node_id=working[name])

    def _route_alerts(self, healths: Mapping[JobKey, Assessment]) -> Iterator[Alert]:
        backends = self._routes.backends
        has_approved_node = any(node.approved for node in self.nodes)
        is_unserved = self.is_broken or (not has_approved_node and not self._routes.is_new)
        for backend in backends.values():
            health = healths.get((backend.claim.namespace, backend.claim.job_id))
            yield from self._alerts_of(backend, health, is_unserved=is_unserved)
        # an instance has one alert, however many routes lead to it
        hanging: dict[str, Claim] = {}
        for id_ in sorted(backends):
            for text in self._hanging(backends[id_]):
                hanging.setdefault(text, backends[id_].claim)
        for text, claim in hanging.items():
            yield _alert(
                claim, f"{claim.route.id}/hanging", f"route {claim.route.id}: {text}", is_critical=False
            )

    def _certificate_alerts(self) -> Iterator[Alert]:
        claims = {backend.claim.route.host: backend.claim for backend in self._routes.backends.values()}
        for host, served in self._routes.served.items():
            if not self._lacks_account(host) and (problem := self._certificate(host).problem):
                expired = " has expired" if 0 < served.expires_ns < self._now_ns else ""
                is_critical = served.source != served.wanted or served.expires_ns < self._now_ns + 3 * _DAY_NS
                summary = f"the certificate of {host}{expired}: {problem}"
                yield _alert(claims[host], f"{host}/certificate", summary, is_critical=is_critical)

    def _alerts_of(
        self, backend: Backend, health: Assessment | None, *, is_unserved: bool
    ) -> Iterator[Alert]:
        claim = backend.claim
        id_ = backend.claim.route.id
        if problem := self._routes.problems.get(id_):
            yield _alert(claim, f"{id_}/basic-auth", f"route {id_}: {problem}", is_critical=True)
        for text in self._unreachable(backend):
            yield _alert(claim, f"{id_}/unreachable", f"route {id_}: {text}", is_critical=False)
        if problem := self._unavailability(backend, health, is_unserved=is_unserved):
            yield _alert(claim, f"{id_}/unavailable", f"route {id_} {problem}", is_critical=True)
        if _instances(backend):
            failure = self._routes.failure_of(backend, [report for _, report in self._reports])
            if failure is not None:
                yield _alert(claim, f"{id_}/errors", failure.text, is_critical=failure.is_total)

    def _unavailability(self, backend: Backend, health: Assessment | None, *, is_unserved: bool) -> str:
        """Why a route is unavailable, as the end of a sentence about it, or ""."""
        claim = backend.claim
        if not (_instances(backend) or claim.redirect_to or self._is_in_maintenance(claim)):
            return "has no healthy instance" if health is not None and self._is_wanted(claim, health) else ""
        if is_unserved:
            return "has no working ingress node"
        return self.certificate_fault(claim.route)

    def certificate_fault(self, route: Route) -> str:
        """Why clients reject the route's certificate, as the end of a sentence about the route, or ""."""
        if route.tls == NO_TLS:
            return ""
        served = self._routes.served[route.host]
        uses_fallback = served.source != served.wanted and bool(served.problem)
        if 0 < served.expires_ns < self._now_ns or (uses_fallback and served.has_expired_variable):
            return "has an expired certificate"
        if uses_fallback and served.source != ACME:
            return "lacks its own certificate, so clients reject it"
        for name, report in self._reports:
            if route.id in report.rejected_certificates:
                return f"has a certificate that the Caddy of {name} cannot use"
        return ""

    def _is_wanted(self, claim: Claim, health: Assessment) -> bool:
        """Whether the route should have an instance now. A deployment in progress may add a route that has none yet."""
        job = self._state.job(claim.namespace, claim.job_id)
        if job is None or job.running_group(claim.group) is None:
            return False
        return health.is_down or (
            health.available > 0 and not health.expected and health.phase is JobPhase.STEADY
        )
