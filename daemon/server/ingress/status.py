"""Says whether routes and ingress nodes work, and why not. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from daemon.api.ingress import CertificateStatus, IngressNode, RouteStatus
from daemon.model.addresses import is_loopback
from daemon.model.alert import Alert
from daemon.model.base import NS_PER_S
from daemon.model.ingress import HostCertificate, IngressReport
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.route import ACME, NO_TLS, TLS_MODES
from daemon.server.ingress.backends import Backend, address_of
from daemon.server.ingress.routes import RouteController
from daemon.state.state import State

_DAY_NS = 86400 * NS_PER_S
#: nobody renews the certificate of a variable but its owner.
_WARNING_NS = 14 * _DAY_NS
_NO_NODE = "there is no ingress node; enable client.ingress on a node, and run `encamp ingress approve NODE`"
_NO_ACCOUNT = (
    "browsers will warn until an operator runs `encamp ingress acme`, or they trust `encamp ingress ca`"
)


def route_warnings(state: State, job: Job) -> Iterator[str]:
    for claim in job.claims:
        for other in state.routes.others(claim):
            if NO_TLS != claim.route.tls != other.route.tls != NO_TLS:
                first = min(claim.route, other.route, key=lambda each: each.id)
                yield f"job {other.job_id!r} has another tls for {first.host}; that of the route {first.id} is used"


class Status:
    """The picture at one moment. `now_ns` is the time of day."""

    def __init__(self, state: State, routes: RouteController, now_ns: int) -> None:
        routes.refresh()
        self._view = state.routes
        self._routes = routes
        self._now_ns = now_ns
        known = routes.nodes()
        self.nodes = sorted((self._node(*each) for each in known), key=lambda each: each.name)
        self._reports = [(node.name, report) for node, report in known if report and routes.is_approved(node)]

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
        served, next_ns = self._routes.served[host], 0
        problem, left_ns = served.problem, served.expires_ns - self._now_ns
        if served.wanted == ACME and self._view.settings.acme is not None:
            row = self._view.certificates.get(f"{ACME}/{host}") or HostCertificate(id="")
            problem, next_ns = row.attempts.problem, row.attempts.next_ns or row.renew_ns
            if not problem and row.chain and left_ns < (row.expires_ns - row.renew_ns) // 2:
                problem = "its renewal is overdue; see `encamp ingress status`"
        elif served.wanted == ACME and served.source != ACME:
            problem = _NO_ACCOUNT
        elif (served.source == ACME or served.source not in ("", *TLS_MODES)) and left_ns < _WARNING_NS:
            problem = problem or (
                "it has expired"
                if left_ns < 0
                else "it expires within two weeks, and is not renewed automatically"
            )
        return CertificateStatus(
            source=served.source,
            expires=served.expires_ns // NS_PER_S,
            problem=problem,
            next_attempt=next_ns // NS_PER_S,
        )

    def route(self, backend: Backend) -> RouteStatus:
        claim, route = backend.claim, backend.claim.route
        nodes = [each for each in self.nodes if each.approved] or self.nodes
        working = [each for each in nodes if not each.problem]
        instances = sum(bool(route.canary_percent) or not each.is_canary for each in backend.upstreams)
        fatal = [] if nodes else [_NO_NODE]
        if not instances and not claim.redirect_to:
            fatal.append(f"there is no healthy instance; see `encamp job why {shlex.quote(claim.job_id)}`")
        fatal += filter(None, [self._routes.problems.get(route.id)])
        problems = fatal + [f"ingress node {each.name}: {each.problem}" for each in nodes if each.problem]
        if any(
            is_loopback(each.address) and each.node_id not in ("", node.id)
            for each in backend.upstreams
            for node in working
        ):
            problems.append("an instance has a loopback address, which the other ingress nodes cannot reach")
        problems += self._unreachable(backend)
        is_pending, certificate = not all(each.current for each in working), None
        is_down = bool(fatal) or not working
        if route.tls != NO_TLS:
            certificate = self._certificate(route.host)
            problems += [f"certificate: {certificate.problem}"] if certificate.problem else []
            is_down |= 0 < certificate.expires < self._now_ns // NS_PER_S
            is_awaited = (
                not certificate.problem and certificate.source != self._routes.served[route.host].wanted
            )
            is_pending |= is_awaited or not certificate.source
        ports = (each.https_port if certificate else each.http_port for each in working or nodes)
        scheme, usual = ("https", 443) if certificate else ("http", 80)
        port = min(filter(None, ports), default=usual)
        return RouteStatus(
            id=route.id,
            url=f"{scheme}://{route.host}{'' if port == usual else f':{port}'}{route.path}",
            status="unavailable"
            if is_down
            else "pending"
            if is_pending
            else "degraded"
            if problems
            else "ready",
            route=route,
            namespace=claim.namespace,
            job_id=claim.job_id,
            service=claim.service,
            redirect_to=claim.redirect_to,
            instances=instances,
            certificate=certificate,
            requests_per_second=round(
                sum((each.rates or {}).get(route.id, 0) for _, each in self._reports), 1
            ),
            problems=tuple(problems),
            errors=tuple(
                f"{name}: {each.errors[route.id]}" for name, each in self._reports if route.id in each.errors
            ),
        )

    def of_job(self, job: Job) -> Iterator[tuple[str, RouteStatus]]:
        """The job's routes, each with the name of its group."""
        for backend in self._routes.backends.values():
            if (backend.claim.namespace, backend.claim.job_id) == job.key:
                yield backend.claim.group, self.route(backend)

    def _unreachable(self, backend: Backend) -> list[str]:
        id_ = backend.claim.route.id
        names = [
            name
            for name, each in self._reports
            if id_ in each.failing and "dial tcp" in each.errors.get(id_, "")
        ]
        text = f"{', '.join(names)} cannot connect to its healthy instances; open the dynamic ports in the firewall"
        return [text] if names and backend.upstreams else []

    def alerts(self) -> Iterator[Alert]:
        """A job without healthy instances and a lost node have alerts of their own."""
        backends = self._routes.backends
        if backends and not self._routes.is_new and not any(each.approved for each in self.nodes):
            yield Alert(id="cluster/ingress", summary=_NO_NODE, critical=True)
        for id_ in sorted(backends.keys() & {id_ for _, each in self._reports for id_ in each.failing}):
            for text in self._unreachable(backends[id_]):
                yield Alert(
                    id=f"route/{id_}/unreachable",
                    summary=f"route {id_}: {text}",
                    namespace=backends[id_].claim.namespace,
                )
        for node in self.nodes if backends else ():
            if node.approved and node.problem and not node.problem.startswith("it is "):
                summary = f"ingress node {node.name}: {node.problem}"
                yield Alert(id=f"node/{node.name}/ingress", summary=summary, critical=True, node_id=node.id)
        for id_, problem in self._routes.problems.items():
            claim = backends[id_].claim
            yield Alert(
                id=f"route/{id_}/basic-auth",
                summary=f"route {id_}: {problem}",
                critical=True,
                namespace=claim.namespace,
            )
        owners = {each.claim.route.host: each.claim.namespace for each in backends.values()}
        for host, served in self._routes.served.items():
            if (problem := self._certificate(host).problem) not in ("", _NO_ACCOUNT):
                expired = " has expired" if 0 < served.expires_ns < self._now_ns else ""
                yield Alert(
                    id=f"route/{host}/certificate",
                    summary=f"the certificate of {host}{expired}: {problem}",
                    critical=served.source != served.wanted or served.expires_ns < self._now_ns + 3 * _DAY_NS,
                    namespace=owners[host],
                    details=(f"See `encamp route status {host}`.",),
                )
