"""What the servers store about ingress, and what they give to the ingress nodes. Pure."""

import re
from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.networking.maintenance import JobPages
from daemon.model.networking.route import NO_TLS, Route
from daemon.model.networking.service import Check, Service
from daemon.model.security.acl import Sealed

CHALLENGE_PATH = "/.well-known/acme-challenge/"
#: the name in the certificate for clients that name no route's host in their handshake, as many proxies do.
DEFAULT_HOST = "ingress.encamp"


class AcmeSettings(Wire, frozen=True, kw_only=True):
    """The account at an ACME certificate authority."""

    email: str = ""
    directory: str = ""
    #: PEM: the roots for the directory's own HTTPS; "": the public ones.
    ca: str = ""
    #: the name server for the check that a host name reaches this cluster; "": the leader's.
    resolver: str = ""
    skip_check: bool = False


class IngressSettings(Wire, frozen=True, kw_only=True):
    """The only row of its table."""

    #: node id -> the hash of its secret, or the key with which it has joined. An id alone could be reused.
    approved: dict[str, str] = {}
    ui: Route | None = None
    acme: AcmeSettings | None = None
    #: the private key of the ACME account, and its thumbprint (RFC 7638).
    secret: Sealed | None = None
    thumbprint: str = ""


class Attempts(Wire, frozen=True, kw_only=True):
    """The attempts to get a certificate since the last success."""

    checks: int = 0
    orders: int = 0
    #: by the time of day.
    next_ns: int = 0
    problem: str = ""


class HostCertificate(Wire, frozen=True, kw_only=True):
    """A certificate that the leader has obtained, or is trying to obtain."""

    #: `acme/HOST`, `cluster/HOST`, `variable/NAMESPACE/HOST`, or `connect/` for the ingress nodes in the service mesh.
    id: str
    chain: str = ""
    secret: Sealed | None = None
    #: the URL of the directory, the id of the root, or the path of the variable, which older leaders leave out.
    issuer: str = ""
    issued_ns: int = 0
    expires_ns: int = 0
    attempts: Attempts = Attempts()

    @property
    def namespace(self) -> str:
        """The namespace of the variable that it was copied from, or "". The id for the web UI names none."""
        if not self.id.startswith("variable/"):
            return ""
        return self.id.split("/")[1] or "default"

    @property
    def renew_ns(self) -> int:
        """When two thirds of its lifetime have passed."""
        return self.expires_ns - (self.expires_ns - self.issued_ns) // 3


class KeyPair(Wire, frozen=True, kw_only=True):
    """A certificate chain and its private key, in PEM."""

    chain: str
    key: str

    def __repr__(self) -> str:
        """Without the key."""
        return "KeyPair()"


class Transport(Wire, frozen=True, kw_only=True):
    """How an ingress node connects to instances."""

    is_http2: bool = False
    #: for TLS: the certificate authority and the name of their certificates.
    authority: str = ""
    server_name: str = ""


class Frontend(Wire, frozen=True, kw_only=True):
    """A route as an ingress node serves it."""

    route: Route
    namespace: str = ""
    job_id: str = ""
    redirect_to: str = ""
    #: the accepted values of `Authorization`, if the route has `basic_auth`.
    credentials: tuple[str, ...] = ()
    transport: Transport = Transport()
    #: the key of its upstreams, which is also a DNS label.
    pool: str = ""

    def __repr__(self) -> str:
        """Without the credentials."""
        return f"Frontend({self.route.id})"


class IngressConfig(Wire, frozen=True, kw_only=True):
    """All that Caddy needs besides the instances."""

    frontends: tuple[Frontend, ...] = ()
    #: by host name.
    certificates: dict[str, KeyPair] = {}
    default_certificate: KeyPair | None = None
    #: PEM, by certificate authority.
    roots: dict[str, str] = {}
    client: KeyPair | None = None
    thumbprint: str = ""
    pages: tuple[JobPages, ...] = ()


class Upstream(NamedTuple):
    """A healthy instance of a route."""

    address: str
    port: int
    node_id: str = ""
    is_canary: bool = False


class Departure(Wire, frozen=True, kw_only=True):
    """A stopping allocation whose routes have no other instance. Its signal waits for the ingress nodes' word."""

    #: another one for each stop of the allocation.
    id: str
    alloc_id: str
    instances: tuple[Upstream, ...] = ()
    #: Caddy cannot count its streams apart from its other requests.
    hides_streams: bool = False
    #: it is or was listed again, to serve others while a slow request ends.
    has_overtime: bool = False

    @property
    def receipt(self) -> str:
        """What an ingress node reports when it is done with it. One from before its overtime does not count."""
        return f"{self.id}+" if self.has_overtime else self.id


class ProbeRequest(Wire, frozen=True, kw_only=True):
    """What an ingress node sends to find out whether an instance responds."""

    method: str
    target: str
    host: str
    scheme: str


def probe_request(route: Route, service: Service | None) -> ProbeRequest:
    """The service's own HTTP check, or else `OPTIONS`, so that a probe has no effect that the job has not asked for."""
    method = "OPTIONS"
    target = "/" if route.strip_path else route.path
    if route.is_protected:
        target = "*"  # the server as a whole: many handlers do their work whatever the method is
    if service is not None:
        checks = [check for check in service.checks if _can_be_repeated(check, service)]
        if checks:
            method = checks[0].method.upper()
            target = checks[0].path
    scheme = "http" if route.tls == NO_TLS else "https"
    return ProbeRequest(method=method, target=target, host=route.host, scheme=scheme)


def front_page_request(route: Route) -> ProbeRequest | None:
    """`GET /`, if anybody may send that to the route, so that it has no effect that the job must not expect."""
    if route.path != "/" or route.is_protected:
        return None
    return replace(probe_request(route, None), method="GET")


def _can_be_repeated(check: Check, service: Service) -> bool:
    """Whether an ingress node can send it. That reaches only the service's port, and interpolates nothing."""
    is_plain = check.type == "http" and check.protocol == "http" and check.method.upper() in ("GET", "HEAD")
    is_literal = re.fullmatch("/[!-~]*", check.path) is not None and "${" not in check.path
    return is_plain and is_literal and check.port_label in ("", service.port_label)


class ProbeResult(StrEnum):
    """How a probe has ended."""

    RESPONDED = "responded"
    #: the instance has accepted the connection, and has kept it open or closed it without a response.
    TIMED_OUT = "timed-out"
    CLOSED = "closed"
    #: nothing listens at the address, or no packets come back from it.
    REFUSED = "refused"
    UNREACHABLE = "unreachable"


class FirstProbe(Wire, frozen=True, kw_only=True):
    """The order to probe a port of a new instance."""

    id: str
    instance: Upstream
    request: ProbeRequest
    transport: Transport = Transport()
    #: if there is one, its status is reported.
    front_page: ProbeRequest | None = None
    #: a healthy instance, which is asked for that page too if the new one gives an error.
    reference: Upstream | None = None


class FrontPage(Wire, frozen=True, kw_only=True):
    """The statuses of `FirstProbe.front_page`; 0: there was no response."""

    status: int = 0
    reference_status: int = 0


class ServedPages(Wire, frozen=True, kw_only=True):
    """The routes of a job whose newest instance has served its front page: a reference that outlasts the instance."""

    namespace: str
    job_id: str
    routes: tuple[str, ...] = ()


class Requests(NamedTuple):
    """Counts the requests of a route. In the usage history, it takes the place of the first fields of a bucket."""

    total: int = 0
    #: responses with a status from 500.
    errors: int = 0
    #: the requests that count for the latency, which WebSockets do not.
    timed: int = 0
    duration_us: int = 0
    slowest_us: int = 0


#: a route fails only with so many errors, not if they came in one burst, and only while the last one is fresh.
ERRORS_MIN, _BURST_S, _FRESH_S = 3, 10.0, 150.0


class ErrorRate(Wire, frozen=True, kw_only=True):
    """The recent requests of a route on one ingress node. `is_failing`: the share of errors is high, and lasts."""

    requests: int = 0
    errors: int = 0
    is_failing: bool = False
    #: the seconds since the first and the last error; empty if there are none, or they have ended.
    error_ages_s: tuple[float, ...] = ()
    #: how the latest of the errors has failed, for people.
    cause: str = ""


def keep_failing(rates: Sequence[ErrorRate], error_percent: int) -> bool:
    """Whether these requests, of one ingress node or of several, have a high share of errors that lasts."""
    ages_s = [age_s for rate in rates for age_s in rate.error_ages_s]
    if not ages_s or min(ages_s) > _FRESH_S or max(ages_s) - min(ages_s) < _BURST_S:
        return False
    errors = sum(rate.errors for rate in rates if rate.error_ages_s)
    return errors >= ERRORS_MIN and errors * 100 >= error_percent * sum(rate.requests for rate in rates)


class RouteFailure(Wire, frozen=True, kw_only=True):
    """`is_total`: nearly all requests fail."""

    text: str
    is_total: bool = False
    time_ns: int = 0
    #: only from leaders of version 0.5. Without these, their log entries and snapshots could not be read.
    job_version: int = 0
    instances: tuple[str, ...] = ()


class FailingRoutes(Wire, frozen=True, kw_only=True):
    """The routes of a job whose requests keep failing, by id."""

    namespace: str
    job_id: str
    routes: dict[str, RouteFailure] = {}

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id


class IngressReport(Wire, frozen=True, kw_only=True):
    """What an ingress node tells the leader."""

    http_port: int = 80
    https_port: int = 443
    #: the two ports that clients use.
    public_ports: tuple[int, int] | None = None
    #: of the configuration that Caddy has loaded.
    version: str = ""
    #: why it serves nothing, or an outdated configuration.
    problem: str = ""
    #: why it serves now, but would not after a reboot.
    warning: str = ""
    #: by route: what has gone wrong in the last minutes.
    errors: dict[str, str] = {}
    #: the routes whose certificate its Caddy cannot use.
    rejected_certificates: tuple[str, ...] = ()
    #: by route: requests a second; None: not measured yet.
    rates: dict[str, float] | None = None
    #: by route.
    error_rates: dict[str, ErrorRate] = {}
    #: by route: the addresses of the instances that get no requests, because they have long given no response.
    hanging: dict[str, tuple[str, ...]] = {}
    #: by route and address: the instances whose probes have long failed.
    failed_probes: dict[str, dict[str, ProbeResult]] = {}
    #: the latest result of each `FirstProbe`, by its id.
    first_probes: dict[str, ProbeResult] = {}
    #: by the same id, of those that have responded.
    front_pages: dict[str, FrontPage] = {}
    #: the receipts of the departures that get no more requests from this node, and have none open but streams.
    released: tuple[str, ...] = ()
    #: the ids of the departures that have a slow request from before their stop.
    slow: tuple[str, ...] = ()
