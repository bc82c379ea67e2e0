"""The `route` block of a service: which HTTP requests the ingress nodes send to it. Pure."""

from typing import ClassVar, NamedTuple
lazy import hashlib

from daemon.model.base import NS_PER_S, Wire

#: the values of `tls` that are not the path of a variable.
ACME, CLUSTER, NO_TLS = TLS_MODES = "acme", "cluster", "none"
#: the values of `sticky`.
BY_COOKIE, BY_ADDRESS = "cookie", "address"
#: in an allocation with its own network, the port with this prefix accepts the ingress nodes for the port after it.
PORT_PREFIX = "encamp-route-"
#: the identity of the ingress nodes in the service mesh. No service can have an underscore in its name.
INGRESS_IDENTITY = "default/_ingress"
#: for how long Caddy uses the upstreams that it has looked up.
UPSTREAMS_REFRESH_MS = 250
#: the default `shutdown_delay` with a route: the ingress nodes need a moment to learn that an instance stops.
ROUTE_DELAY_NS = 3 * NS_PER_S
#: with that default, the signal then waits for open requests, until this much time has passed since the removal.
REQUEST_DRAIN_NS = 30 * NS_PER_S
#: with these, a server refuses a method or a version of HTTP, as scanners send them.
_UNSUPPORTED_REQUEST = (501, 505)


class Route(Wire, frozen=True, kw_only=True):
    """The requests for a host name, or for a path of it."""

    host: str = ""
    path: str = "/"
    strip_path: bool = False
    tls: str = ACME
    protocol: str = "http"
    allow: tuple[str, ...] = ()
    basic_auth: str = ""
    redirect_from: tuple[str, ...] = ()
    canary_percent: int = 0
    sticky: str = ""
    redirect_http: bool = True
    #: how long a request waits for the headers of its response; 0: for ever.
    response_timeout_ns: int = 0
    #: from this share of failed requests on, the route is failing.
    max_error_percent: int = 20
    #: the responses that count as failed besides those from 500: by a status such as `403` or `4xx`, and by their time.
    error_statuses: tuple[str, ...] = ()
    max_latency_ns: int = 0
    #: ingress nodes may send its instances requests of their own.
    probe: bool = True
    #: its author means it to have neither `allow` nor `basic_auth`, also if an earlier version had them.
    public: bool = False

    newer: ClassVar[dict[str, int]] = {"public": 7}

    @property
    def id(self) -> str:
        """Equal for routes that claim the same requests. Paths are matched without regard to case."""
        return self.host + self.path.lower().rstrip("/")

    @property
    def is_protected(self) -> bool:
        return bool(self.allow or self.basic_auth)

    @property
    def gets_first_probe(self) -> bool:
        """Whether a new instance is asked for a response. Not every gRPC server would give one."""
        return self.probe and self.protocol != "h2c"

    def is_error(self, status: int) -> bool:
        """Whether a response with this status counts as failed."""
        if status >= 500 and status not in _UNSUPPORTED_REQUEST:
            return True
        if not self.error_statuses:
            return False
        return str(status) in self.error_statuses or f"{status // 100}xx" in self.error_statuses

    @property
    def strips_prefix(self) -> bool:
        return self.strip_path and self.path != "/"


class Claim(NamedTuple):
    """A route of a job, or one of the redirects to it. That of the web UI has no namespace or job."""

    route: Route
    namespace: str = ""
    job_id: str = ""
    group: str = ""
    task: str = ""
    service: str = ""
    redirect_to: str = ""

    def with_redirects(self) -> list[Claim]:
        route = self.route
        return [
            self,
            *(
                self._replace(route=Route(host=each, tls=route.tls), redirect_to=route.host)
                for each in route.redirect_from
            ),
        ]


def backend_name(namespace: str, job_id: str) -> str:
    """The name that the allocations of a job prove to the ingress nodes. No service can have a dot in its name."""
    return hashlib.sha256(f"{namespace}/{job_id}".encode()).hexdigest()[:32] + ".route.encamp"
