"""Derives what the ingress nodes serve from the state, and keeps what they report.

Theory: nothing here is stored. Versions are hashes of the content, so a new leader causes no reload. A change of
allocations costs only the work for its job.
"""

import hashlib
import logging
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.aio.faults import is_refusal
from daemon.aio.signal import Signal
from daemon.api.https import SERVER_NAME
from daemon.api.rights import Rights
from daemon.config.settings import Ports
from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.monitoring.fault import Subject
from daemon.model.networking.addresses import parse_ip
from daemon.model.networking.connect import AUTHORITY as MESH
from daemon.model.networking.ingress import (
    DEFAULT_HOST,
    Departure,
    FirstProbe,
    Frontend,
    IngressConfig,
    IngressReport,
    KeyPair,
    ProbeRequest,
    RouteFailure,
    Transport,
    Upstream,
    probe_request,
)
from daemon.model.networking.route import ACME, CLUSTER, NO_TLS, TLS_MODES, Claim
from daemon.model.node import Node
from daemon.model.security.acl import Workload
from daemon.model.security.authority import HTTPS
from daemon.rpc.address import parse_address
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.ingress.absences import Leaver, leavers_of, with_absences
from daemon.server.controllers.ingress.backends import Backend, backends_of, by_route
from daemon.server.controllers.ingress.failures import current_failure
from daemon.server.controllers.ingress.first_probes import NewInstance, new_instances
from daemon.server.controllers.subscriptions import Changed, Subscription, on_every_entry
from daemon.server.variables.encrypter import Encrypter
from daemon.state.changes import Changes
lazy from daemon.server.controllers.ingress.pem import checked

CLIENT_ID = f"{MESH}/"
DEFAULT_ID = f"{CLUSTER}/{DEFAULT_HOST}"
#: a node that is so much later than it has announced counts as silent.
_LATE_S = 10.0
_SETTINGS = frozenset(("ingress", "policies", "authorities", "keys"))
#: how long a node may take to load a configuration.
_LOAD_S = 30.0


class Served(NamedTuple):
    """The certificate of a host name. `wanted` and `source` are values of `tls`."""

    wanted: str
    source: str = ""
    pair: KeyPair | None = None
    expires_ns: int = 0
    #: what is wrong with its variable.
    problem: str = ""
    #: where a variable's certificate is kept, so that a mistake in its renewal does not take it away.
    copy_id: str = ""
    #: the certificate in its variable has expired.
    has_expired_variable: bool = False


class _Heard(NamedTuple):
    """The last report of an ingress node."""

    report: IngressReport
    expires_s: float


class _Outdated(NamedTuple):
    """An outdated configuration that an ingress node still has."""

    since_s: float
    version: str


class _StoredCertificate(NamedTuple):
    pair: KeyPair | None = None
    expires_ns: int = 0


def _version(value: Any) -> str:
    return hashlib.sha256(encode(value)).hexdigest()[:32]


def _configured(backends: dict[str, Backend]) -> list[tuple[Claim, Transport]]:
    """The part whose change needs a new configuration."""
    return [(backend.claim, backend.transport) for backend in backends.values()]


class RouteController(Controller):
    """The configuration and the upstreams for the ingress nodes. Call `refresh` before reading its attributes."""

    work = "routes"
    log = logging.getLogger("encamp.ingress")
    failure = "the routes cannot be updated"
    pause_s = 0.05

    def __init__(
        self,
        context: ServerContext,
        config: ServerConfig,
        encrypter: Encrypter,
        rights: Callable[[Workload], Rights],
    ) -> None:
        super().__init__(context)
        self._server = config
        self._encrypter = encrypter
        self._rights = rights
        #: notified after each change, and called after each change of the configuration.
        self.changed = Signal()
        self.on_config: Callable[[], None] = lambda: None
        #: called when a node reports other hanging instances than before.
        self.on_hanging: Callable[[], None] = lambda: None
        #: called when there may be news about the first probes of instances.
        self.on_probes: Callable[[], None] = lambda: None
        self.config = IngressConfig()
        self.config_version = ""
        self.pools: dict[str, tuple[Upstream, ...]] = {}
        self.suspected: tuple[str, ...] = ()
        self.checks: dict[str, ProbeRequest] = {}
        self.first_probes: tuple[FirstProbe, ...] = ()
        self.awaited: tuple[str, ...] = ()
        #: by allocation.
        self.departures: dict[str, Departure] = {}
        #: by allocation: the departures that are in overtime, or can have it, with the pools that they serve in it.
        self._overtime_pools: dict[str, dict[str, Upstream]] = {}
        #: by the id of a departure that has been given overtime: whether that lasts.
        self._overtimes: dict[str, bool] = {}
        #: notified when an ingress node reports news about departures.
        self.releases = Signal()
        self.pools_version = ""
        #: by route.
        self.backends: dict[str, Backend] = {}
        self.problems: dict[str, str] = {}
        #: by host name.
        self.served: dict[str, Served] = {}
        #: by node.
        self._reports: dict[str, _Heard] = {}
        self._behind: dict[str, _Outdated] = {}
        self._variables: set[tuple[str, str]] = set()
        self._began_s = context.clock.mono_s()
        self.reset()

    def reset(self) -> None:
        self._of_jobs: dict[tuple[str, str], list[Backend]] = {}
        self.new_instances: dict[tuple[str, str], list[NewInstance]] = {}
        self._departing: dict[tuple[str, str], list[Leaver]] = {}
        self._with_suspects: set[tuple[str, str]] = set()
        self._stale_jobs = set(self._context.state.routes.claims)
        self._is_config_stale = True

    def subscriptions(self) -> list[Subscription]:
        return [on_every_entry(self.observe)]

    def observe(self, changes: Changes) -> None:
        """Note the jobs whose backends are out of date, and whether the configuration is."""
        if changes.jobs:
            self._observe_jobs(changes.jobs)
        if with_new_pages := changes.keys_of("job_pages"):
            self._stale_jobs.update(with_new_pages)
            self._is_config_stale = True
        if self._of_jobs or self._departing:
            self._observe_instances(changes)
        is_in_use = bool(self.backends) or "ingress" in changes.tables
        if is_in_use and self._affects_config(changes):
            self._is_config_stale = True
        if self._is_config_stale or self._stale_jobs:
            self.wake()

    def _observe_jobs(self, jobs: Changed[Job]) -> None:
        """Mark the changed jobs that have or had routes as stale."""
        claims = self._context.state.routes.claims
        if claims or self._of_jobs:
            keys = (job.key for pair in jobs for job in pair if job is not None)
            self._stale_jobs.update(key for key in keys if key in claims or key in self._of_jobs)

    def _observe_instances(self, changes: Changes) -> None:
        """Mark the routed jobs as stale whose allocations, deployments, services or nodes have changed."""
        touched = {(alloc.namespace, alloc.job_id) for pair in changes.allocs for alloc in pair if alloc}
        # each row has the service instances of one allocation
        rows = [row for pair in changes.pairs_of("services") for row in pair]
        for before, after in changes.nodes:
            if before and after and before.status != after.status:
                rows.extend(self._context.state.services.of_node(after.id))
        touched.update((row[0].namespace, row[0].job_id) for row in rows if row)
        touched.update((each.namespace, each.job_id) for pair in changes.deployments for each in pair if each)
        self._stale_jobs.update(self._of_jobs.keys() & touched, self._departing.keys() & touched)
        if changes.keys_of("services"):
            # `pairs_of` does not list the removal of a suspected instance, so all jobs that have one are refreshed
            self._stale_jobs.update(self._with_suspects)

    def _affects_config(self, changes: Changes) -> bool:
        """Whether an entry changes settings, variables or servers from which the configuration is made."""
        return bool(
            _SETTINGS.intersection(changes.tables)
            or self._variables.intersection(changes.keys_of("variables"))
            or changes.keys_of("servers")
        )

    async def reconcile(self) -> None:
        """Refresh, also what has failed and is due again."""
        due = [subject for subject in self._isolate.failing() if not self._isolate.wait_s(subject)]
        if due:
            self._stale_jobs.update((each.namespace, each.id) for each in due if each.kind == "job")
            self._is_config_stale = True
        self.refresh()

    def refresh(self) -> None:
        """Bring the attributes up to date. Raises: EncampError, if secrets cannot be decrypted."""
        if not (self._is_config_stale or self._stale_jobs):
            return
        self._update_backends()
        if self._is_config_stale:
            self.config = self._config()
            self._is_config_stale = False
            self.config_version = _version(self.config)
            self.on_config()
        self._update_pools()
        self.changed.notify()
        if self.new_instances:
            self.on_probes()

    def _update_backends(self) -> None:
        """Derive the backends of the stale jobs again, and note whether the configuration must follow."""
        state = self._context.state
        for key in self._stale_jobs:
            self._isolate(Subject.job(*key), self._update_job, key)
        self._stale_jobs.clear()
        self._with_suspects = self._of_jobs.keys() & state.services.silent.keys()
        before = _configured(self.backends)
        self.backends = by_route(state, chain(*self._of_jobs.values(), self._of_ui()))
        if _configured(self.backends) != before:
            self._is_config_stale = True
        self._update_first_probes()

    def _update_job(self, key: tuple[str, str]) -> None:
        """After a fault, the job keeps the backends that it had."""
        state = self._context.state
        job = state.job(*key)
        backends = [] if job is None else self._backends_of(job)
        instances = new_instances(state, job, backends) if job is not None and backends else []
        now_ns = self._context.clock.now_ns()
        leavers = list(leavers_of(state, job, backends, now_ns)) if job is not None else []
        if job is not None:
            backends = with_absences(state, job, backends, now_ns)
        self._departing.pop(key, None)
        if leavers:
            self._departing[key] = leavers
        self._of_jobs.pop(key, None)
        self.new_instances.pop(key, None)
        if backends:
            self._of_jobs[key] = backends
        if instances:
            self.new_instances[key] = instances

    def _backends_of(self, job: Job) -> list[Backend]:
        """A stopped job keeps its routes only for the page of its maintenance, and until another job takes them."""
        state = self._context.state
        if not job.stop:
            return backends_of(state, job)
        if state.routes.maintenance(*job.key) is None:
            return []
        return [backend._replace(is_retained=True) for backend in backends_of(state, job)]

    def _update_first_probes(self) -> None:
        due = (
            instance for instances in self.new_instances.values() for instance in instances if instance.is_due
        )
        authorities_before = self.authorities
        self.first_probes = tuple(probe for instance in due for probe in instance.probes.values())
        if self.authorities != authorities_before:
            self._is_config_stale = True

    @property
    def authorities(self) -> set[str]:
        """Those whose certificates the ingress nodes must verify. A new instance may be the first to have one."""
        of_routes = {backend.transport.authority for backend in self.backends.values()}
        return of_routes | {probe.transport.authority for probe in self.first_probes}

    def _update_pools(self) -> None:
        """Derive the upstreams of each pool, and which pools have only suspected instances."""
        by_pool = {each.pool: self.backends[each.route.id] for each in self.config.frontends}
        self.pools = {pool: backend.targets for pool, backend in by_pool.items()}
        self.suspected = tuple(
            pool for pool, backend in by_pool.items() if backend.suspects and not backend.upstreams
        )
        self.checks = {
            pool: probe_request(backend.claim.route, backend.service)
            for pool, backend in by_pool.items()
            if backend.service is not None and backend.service.checks
        }
        self.awaited = tuple(
            pool for pool, backend in by_pool.items() if backend.is_awaited and not backend.is_served
        )
        self._update_departures()
        self.pools_version = _version(
            (self.pools, self.suspected, self.checks, self.first_probes, self.awaited, self.departures)
        )

    def _update_departures(self) -> None:
        """Derive the departures, and list those in overtime in the pools whose requests would wait otherwise."""
        leavers = list(chain(*self._departing.values()))
        ids = {each.departure.id for each in leavers}
        self._overtimes = {id_: lasts for id_, lasts in self._overtimes.items() if id_ in ids}
        self.departures = {}
        self._overtime_pools = {}
        for departure, by_pool in leavers:
            alloc_id = departure.alloc_id
            self.departures[alloc_id] = replace(departure, has_overtime=departure.id in self._overtimes)
            pools = {pool: instance for pool, instance in by_pool.items() if pool in self.awaited}
            self._overtime_pools[alloc_id] = pools
            if self._overtimes.get(departure.id):
                self.pools |= {pool: (instance,) for pool, instance in pools.items()}

    def _of_ui(self) -> list[Backend]:
        """The backend of the web UI, which the servers serve, if it has a route."""
        state = self._context.state
        route = state.routes.settings.ui
        if route is None or not self._server.acl.enabled:
            return []
        hosts = sorted(parse_address(each.rpc_address).host for each in state.servers() if each.rpc_address)
        port = self._server.inherited.get("ports.http", Ports().http)
        upstreams = tuple(Upstream(host, port) for host in hosts if parse_ip(host))
        return [Backend(Claim(route), Transport(authority=HTTPS, server_name=SERVER_NAME), upstreams)]

    def _config(self) -> IngressConfig:
        """Build the configuration from the backends. This also renews `problems` and `served`."""
        state = self._context.state
        frontends = []
        self._variables = set()
        self.problems = {}
        self.served = {}
        for backend in self.backends.values():
            claim = backend.claim
            route = backend.claim.route
            # of the routes of a host name, the first by path chooses the certificate
            if route.tls != NO_TLS and route.host not in self.served:
                broken = Served(route.tls, problem="an internal error hides the certificate")
                self.served[route.host] = self._or_else(self._certificate, claim, broken)
            frontends.append(
                Frontend(
                    route=route,
                    namespace=claim.namespace,
                    job_id=claim.job_id,
                    redirect_to=claim.redirect_to,
                    credentials=self._or_else(self._credentials, claim, ()) if route.basic_auth else (),
                    transport=backend.transport,
                    pool=backend.pool,
                )
            )
        now_ns = self._context.clock.wall_ns()
        roots = {}
        for name in sorted(self.authorities):
            authority = state.table("authorities").get(name)
            if authority is not None:
                roots[name] = "".join(root.certificate for root in authority.trusted(now_ns))
        return IngressConfig(
            frontends=tuple(frontends),
            certificates={host: each.pair for host, each in self.served.items() if each.pair is not None},
            default_certificate=self._stored(DEFAULT_ID).pair if self.served else None,
            roots=roots,
            client=self._stored(CLIENT_ID).pair if MESH in roots else None,
            thumbprint=state.routes.settings.thumbprint,
            pages=tuple(sorted(state.table("job_pages").values(), key=lambda row: row.key)),
        )

    def _or_else[T](self, derive: Callable[[Claim], T], claim: Claim, fallback: T) -> T:
        """A part of one route's configuration. It is derived each time, even while its job waits for a retry."""
        try:
            return derive(claim)
        except Exception as error:
            if is_refusal(error):
                raise
            self._isolate.fail(Subject.job(claim.namespace, claim.job_id), error)
            return fallback

    def _stored(self, id_: str) -> _StoredCertificate:
        """A certificate from the state, with its key decrypted. It has no `pair` if none was issued."""
        rows = self._context.state.routes.certificates
        row = rows.get(id_)
        if row is None or row.secret is None:
            return _StoredCertificate()
        key = self._encrypter.open_secret(rows.name, id_, row.secret)
        return _StoredCertificate(KeyPair(chain=row.chain, key=key), row.expires_ns)

    def _from_variable(self, claim: Claim) -> Served:
        """The certificate in the variable that `tls` names or, if that is wrong, the copy of the last good one."""
        host = claim.route.host
        path = claim.route.tls
        copy_id = f"variable/{claim.namespace}/{host}"
        try:
            items = self._items(claim, path)
        except InvalidInput as error:
            # a job that cannot read the variable must not get its copy either
            return Served(path, problem=f"variable {path}: {error.message}")
        has_expired = False
        try:
            own = checked(items.get("certificate", ""), items.get("key", ""))
            if not own.covers(host):
                raise InvalidInput(f"the certificate is not valid for {host}")
            has_expired = own.expires_ns <= self._context.clock.wall_ns()
            if has_expired:
                raise InvalidInput("the certificate has expired")
            return Served(wanted=path, source=path, pair=own.pair, expires_ns=own.expires_ns, copy_id=copy_id)
        except InvalidInput as error:
            problem = f"variable {path}: {error.message}"
        copy = self._stored(copy_id)
        if copy.pair is None:
            return Served(path, problem=problem, has_expired_variable=has_expired)
        problem += "; the previous one stays in use"
        return Served(wanted=path, source=path, pair=copy.pair, expires_ns=copy.expires_ns, problem=problem)

    def _certificate(self, claim: Claim) -> Served:
        """The best certificate that there is for a route: from its variable, from ACME, or from the cluster."""
        host = claim.route.host
        wanted = claim.route.tls
        served = Served(wanted) if wanted in TLS_MODES else self._from_variable(claim)
        if served.pair is not None:
            return served
        sources = (CLUSTER,) if wanted == CLUSTER else (ACME, CLUSTER)
        for source in sources:
            pair, expires_ns = self._stored(f"{source}/{host}")
            if pair is not None:
                return served._replace(source=source, pair=pair, expires_ns=expires_ns)
        return served

    def _credentials(self, claim: Claim) -> tuple[str, ...]:
        """The values of `Authorization` that a route accepts; none, and a problem, if its variable is wrong."""
        path = claim.route.basic_auth
        try:
            users = self._items(claim, path)
            for password in users.values():
                if not password or password.startswith(("$2a$", "$2b$", "$2y$", "$apr1$")):
                    raise InvalidInput("each item must be a password, and neither empty nor a hash")
        except InvalidInput as error:
            self.problems[claim.route.id] = (
                f"all requests are refused, because of variable {path}: {error.message}"
            )
            return ()
        logins = (f"{user}:{password}".encode() for user, password in sorted(users.items()))
        return tuple(f"Basic {b64encode(login).decode()}" for login in logins)

    def _items(self, claim: Claim, path: str) -> dict[str, str]:
        """Read a variable with the rights of the claim's job, if any, and follow its changes. Raises: InvalidInput."""
        key = (claim.namespace or "default", path)
        self._variables.add(key)
        variable = self._context.state.variables.get(*key)
        workload = Workload(
            namespace=claim.namespace, job_id=claim.job_id, group=claim.group, task=claim.task
        )
        if variable is None or (
            claim.job_id and not self._rights(workload).has_variable("read-variables", *key, variable.jobs)
        ):
            raise InvalidInput(
                f"it does not exist, or the job may not read it; see `encamp var put -job {claim.job_id or 'JOB'}`"
            )
        return self._encrypter.open(variable).items

    # the ingress nodes

    @property
    def is_development(self) -> bool:
        return self._server.dev

    def is_approved(self, node: Node) -> bool:
        """Whether the node may serve routes. The only node of a development agent needs no approval."""
        return self._server.dev or self._context.state.routes.is_approved(node)

    def heard(self, node: Node, report: IngressReport, wait_s: float) -> None:
        """Keep the report of an ingress node, which sends its next one within `wait_s`."""
        now_s = self._context.clock.mono_s()
        node_id = node.id
        previous = self._reports.get(node_id)
        hanging_before = previous.report.hanging if previous is not None else {}
        self._reports[node_id] = _Heard(report, now_s + wait_s + _LATE_S)
        if report.version == self.config_version:
            self._behind.pop(node_id, None)
        elif node_id not in self._behind or self._behind[node_id].version != report.version:
            self._behind[node_id] = _Outdated(now_s, report.version)
        if report.hanging != hanging_before:
            self.on_hanging()
        if report.released or report.slow or (previous is not None and previous.report.slow):
            self.releases.notify()
        self.on_probes()

    def is_released(self, alloc_id: str, node_id: str) -> bool:
        """Whether this allocation of the node is a departure with which all ingress nodes are done."""
        if (departure := self._departure(alloc_id, node_id)) is None:
            return False
        reports = [report for node, report in self.nodes() if self.is_approved(node) and not node.lost]
        return bool(reports) and all(report and departure.receipt in report.released for report in reports)

    def needs_overtime(self, alloc_id: str, node_id: str) -> bool:
        """Whether requests would wait for a slow one to this allocation of the node. A stop has one overtime."""
        departure = self._departure(alloc_id, node_id)
        if departure is None or not self._overtime_pools[alloc_id]:
            return False
        is_over = self._overtimes.get(departure.id) is False
        return not is_over and any(departure.id in report.slow for report in self.approved_reports())

    @contextmanager
    def overtime(self, alloc_id: str) -> Iterator[None]:
        """List a departure in its pools meanwhile."""
        id_ = self.departures[alloc_id].id
        self._set_overtime(id_, lasts=True)
        try:
            yield
        finally:
            self._set_overtime(id_, lasts=False)

    def _set_overtime(self, departure_id: str, *, lasts: bool) -> None:
        self._overtimes[departure_id] = lasts
        self._stale_jobs.update(self._departing)
        self.wake()

    def _departure(self, alloc_id: str, node_id: str) -> Departure | None:
        departure = self.departures.get(alloc_id)
        if departure is None or any(instance.node_id != node_id for instance in departure.instances):
            return None
        return departure

    def failure_of(self, backend: Backend, reports: Sequence[IngressReport]) -> RouteFailure | None:
        """Whether the requests of a route keep failing. `reports`: those of the approved nodes."""
        claim = backend.claim
        row = self._context.state.table("failing_routes").get((claim.namespace, claim.job_id))
        stored = row.routes.get(claim.route.id) if row is not None else None
        if not reports and self.is_new:
            return stored
        return current_failure(backend, reports, stored, self._context.clock.now_ns())

    def approved_reports(self) -> list[IngressReport]:
        return [report for node, report in self.nodes() if report and self.is_approved(node)]

    def has_prober(self) -> bool:
        """Whether an ingress node can probe new instances. One that has yet to find a new leader is expected to."""
        for node, report in self.nodes():
            is_working = self.is_new if report is None else not report.problem
            if is_working and self.is_approved(node) and not node.lost:
                return True
        return False

    def is_stuck(self, node_id: str) -> bool:
        """Whether the node has kept an outdated configuration for longer than loading one takes."""
        outdated = self._behind.get(node_id)
        return outdated is not None and self._context.clock.mono_s() > outdated.since_s + _LOAD_S

    @property
    def is_new(self) -> bool:
        """Whether this leader was elected so recently that ingress nodes may not have found it yet."""
        return self._context.clock.mono_s() < self._began_s + 2 * _LATE_S

    def nodes(self) -> list[tuple[Node, IngressReport | None]]:
        """The nodes that are approved or ask for routes, with their current reports."""
        state = self._context.state
        now_s = self._context.clock.mono_s()
        self._reports = {id_: heard for id_, heard in self._reports.items() if heard.expires_s > now_s}
        self._behind = {id_: outdated for id_, outdated in self._behind.items() if id_ in self._reports}
        nodes = []
        for node_id in sorted({*state.routes.settings.approved, *self._reports}):
            node = state.node(node_id)
            heard = self._reports.get(node_id)
            if node is not None:
                nodes.append((node, heard.report if heard else None))
        return nodes
