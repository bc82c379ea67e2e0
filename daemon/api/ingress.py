"""Messages about routes, ingress nodes and their certificates. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace, OwnNode, Target
from daemon.api.base import Answer, Empty, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.api.usage import MissingNode
from daemon.model.base import Wire
from daemon.model.networking.ingress import (
    AcmeSettings,
    Departure,
    FirstProbe,
    IngressConfig,
    IngressReport,
    ProbeRequest,
    Upstream,
)
from daemon.model.networking.route import Route


class RouteListRequest(Query, frozen=True, kw_only=True):
    """All routes, or those of a host name or of a job."""

    host: str = ""
    job: str = ""


class CertificateStatus(Wire, frozen=True, kw_only=True):
    """The certificate that clients get. Times are those of the day, in seconds."""

    #: `acme`, `cluster`, or the path of a variable; "": there is none yet.
    source: str = ""
    expires: int = 0
    #: why the route lacks the certificate that it asks for, or will soon.
    problem: str = ""
    next_attempt: int = 0


class RouteStatus(Wire, frozen=True, kw_only=True):
    """A route, and whether it works: it is `ready`, `pending`, `degraded` or `unavailable`."""

    id: str
    url: str
    status: str
    route: Route
    namespace: str = ""
    job_id: str = ""
    service: str = ""
    redirect_to: str = ""
    instances: int = 0
    certificate: CertificateStatus | None = None
    requests_per_second: float = 0.0
    #: of its recent requests: those that have failed.
    error_percent: float = 0.0
    problems: tuple[str, ...] = ()
    #: no client can use its URL, and that stays so until somebody acts on its problems.
    needs_operator: bool = False
    #: visitors get a page, whatever the status is.
    in_maintenance: bool = False
    #: the names of the ingress nodes that have not confirmed the latest change of routes or pages.
    outdated_nodes: tuple[str, ...] = ()
    #: the latest failed request on each ingress node, in the last five minutes.
    errors: tuple[str, ...] = ()


class RouteListResponse(Answer, frozen=True, kw_only=True):
    """The routes, with the reasons why some do not work."""

    routes: tuple[RouteStatus, ...] = ()


class RouteUsageQuery(Query, frozen=True, kw_only=True):
    """`route`: its id. `period`: how many seconds to look back; 0 means a day."""

    route: str = ""
    period: int = 0


class RoutePoint(Wire, frozen=True, kw_only=True):
    """The requests from `time` for one step. Rates are by the second, and latencies in milliseconds."""

    time: int
    count: int = 0
    requests: float = 0.0
    errors: float = 0.0
    latency: float = 0.0
    latency_peak: float = 0.0


class RouteUsageResponse(Answer, frozen=True, kw_only=True):
    """The history of a route's requests, errors and latency."""

    since: int = 0
    until: int = 0
    step: int = 0
    points: tuple[RoutePoint, ...] = ()
    missing: tuple[MissingNode, ...] = ()


class RouteRetryRequest(Write, frozen=True, kw_only=True):
    """Try to get the certificate of a host name now. `replace`: also if it has a valid one."""

    host: str
    replace: bool = False


class MaintenanceRequest(Write, frozen=True, kw_only=True):
    """Show a page at a job's routes or, without `enabled`, end that. The other fields are as in `Maintenance`."""

    job_id: str
    enabled: bool = False
    page: str = ""
    allow: tuple[str, ...] = ()


class OutagePageRequest(Write, frozen=True, kw_only=True):
    """Set the HTML for a job's routes without an instance; "": the plain page."""

    job_id: str
    page: str = ""


class IngressNode(Wire, frozen=True, kw_only=True):
    """A node that is approved, or asks to be."""

    id: str
    name: str
    address: str = ""
    approved: bool = False
    http_port: int = 0
    https_port: int = 0
    #: it serves the latest routes.
    current: bool = False
    problem: str = ""


class IngressStatusResponse(Answer, frozen=True, kw_only=True):
    """The ingress nodes, the ACME account, and the route of the web UI."""

    nodes: tuple[IngressNode, ...] = ()
    acme: AcmeSettings | None = None
    ui: Route | None = None


class IngressRootResponse(Answer, frozen=True, kw_only=True):
    """The root of the cluster's certificate authority for routes, in PEM."""

    root: str = ""


class IngressApproveRequest(Write, frozen=True, kw_only=True):
    """Let a node have the private keys of all routes, or revoke that."""

    id: str
    revoke: bool = False


class IngressAcmeRequest(Write, frozen=True, kw_only=True):
    """Register an ACME account or, without settings, stop ordering certificates."""

    acme: AcmeSettings | None = None
    accept_terms: bool = False


class IngressUiRequest(Write, frozen=True, kw_only=True):
    """Set or remove the route of the web UI."""

    route: Route | None = None


class IngressWatchRequest(Query, frozen=True, kw_only=True):
    """An ingress node reports, and waits for other versions than those that it has."""

    node_id: str
    secret_id: str
    config_version: str = ""
    pools_version: str = ""
    report: IngressReport = IngressReport()


class IngressWatchResponse(Answer, frozen=True, kw_only=True):
    """The parts that have changed."""

    config_version: str = ""
    pools_version: str = ""
    config: IngressConfig | None = None
    pools: dict[str, tuple[Upstream, ...]] | None = None
    #: those of the pools that have only suspected instances.
    suspected: tuple[str, ...] = ()
    #: these come with `pools`. By pool: the probes that are a service's HTTP check.
    checks: dict[str, ProbeRequest] = {}
    first_probes: tuple[FirstProbe, ...] = ()
    #: the pools whose instances are away on purpose, so that their requests wait.
    awaited: tuple[str, ...] = ()
    departures: tuple[Departure, ...] = ()


class AwaitReleaseRequest(Query, frozen=True, kw_only=True):
    """A node waits until the ingress nodes are done with one of its stopping allocations."""

    node_id: str
    secret_id: str
    alloc_id: str
    #: instead, let it serve again during this call, which ends with its slow requests.
    wants_overtime: bool = False


class AwaitReleaseResponse(Answer, frozen=True, kw_only=True):
    """What the ingress nodes say about an allocation whose routes have no other instance."""

    #: it has had its last request.
    is_released: bool = False
    #: a slow request keeps the others waiting, so its node should ask for overtime.
    needs_overtime: bool = False


_MANAGE = InCluster("cluster:manage")

# fmt: off
ROUTE_LIST = Operation(
    "Route.List", RouteListRequest, RouteListResponse, Kind.LEADER_READ,
    needs=Filtered("read-job"), http="GET /v1/routes")
ROUTE_USAGE = Operation(
    "Route.Usage", RouteUsageQuery, RouteUsageResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job"), http="GET /v1/routes/usage")
ROUTE_RETRY = Operation(
    "Route.Retry", RouteRetryRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job"), http="PUT /v1/route/{host}/retry")
JOB_MAINTENANCE = Operation(
    "Job.SetMaintenance", MaintenanceRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/maintenance")
JOB_OUTAGE_PAGE = Operation(
    "Job.SetOutagePage", OutagePageRequest, Empty, Kind.WRITE,
    needs=InNamespace("register-job", of=Target("job", "job_id")), http="PUT /v1/job/{job_id}/outage-page")
INGRESS_ROOT = Operation(
    "Ingress.Root", Query, IngressRootResponse, Kind.READ, needs=InNamespace("read-job"), http="GET /v1/ingress/ca")
INGRESS_STATUS = Operation(
    "Ingress.Status", Query, IngressStatusResponse, Kind.LEADER_READ,
    needs=InCluster("operator:read"), http="GET /v1/ingress")
INGRESS_APPROVE = Operation(
    "Ingress.Approve", IngressApproveRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/ingress/node/{id}")
INGRESS_ACME = Operation(
    "Ingress.SetAcme", IngressAcmeRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/ingress/acme")
INGRESS_UI = Operation("Ingress.SetUI", IngressUiRequest, Empty, Kind.WRITE, needs=_MANAGE, http="PUT /v1/ingress/ui")
NODE_AWAIT_RELEASE = Operation(
    "Node.AwaitRelease", AwaitReleaseRequest, AwaitReleaseResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
NODE_WATCH_INGRESS = Operation(
    "Node.WatchIngress", IngressWatchRequest, IngressWatchResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
