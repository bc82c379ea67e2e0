"""Which requests are answered at all, by their addresses and headers, and who their caller is. Pure."""

from starlette.requests import HTTPConnection

from daemon.agent.http_setup import HttpSetup, host_name, is_plain_host
from daemon.api.access import PUBLIC, Entry, Principal, Role, is_loopback
from daemon.http.errors import HttpError
from daemon.http.parameters import token_of
from daemon.http.route import PARAMETER, Route
from daemon.model.security.capabilities import OF_EVERY_TOKEN

METRICS = "/v1/metrics"
#: these documents are public, and a reverse proxy is the usual way to offer them over TLS.
_PUBLIC = "/.well-known/"
#: the routes that answer GET in every cluster, besides the events of services and the metrics.
_BASIC = frozenset(
    {"/v1/services", "/v1/service/{}", "/v1/status/leader", "/v1/agent/health"}
    | {"/.well-known/jwks.json", "/.well-known/openid-configuration"}
)
_NOT_ALLOWED = "is not allowed: http.networks in the agent's configuration lists the allowed networks"
UNKNOWN_HOST = (
    "use an IP address or localhost as the host name, use TLS or a valid ACL token, or add the name to http.hosts in "
    "the agent's configuration"
)
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, HEAD, PUT, POST, DELETE",
    "Access-Control-Allow-Headers": "Authorization, Content-Type, X-Nomad-Token",
}


def check(setup: HttpSetup, request: HTTPConnection) -> None:
    """Raises HttpError, unless the request may be answered."""
    origin, host = request.headers.get("origin"), request.headers.get("host", "")
    is_own = origin is None or origin.lower() in (f"http://{host}".lower(), f"https://{host}".lower())
    if not is_own and not _listed_origin(setup, request):
        raise HttpError(
            403,
            "cross-origin requests are refused unless http.origins in the agent's configuration lists the origin",
        )
    if why := _refusal(setup, request):
        raise HttpError(403, why)
    has_token = bool(token_of(request.headers))
    if _is_from_task(request) and not has_token:
        raise HttpError(
            401, "Unauthorized", "the Task API needs a token; `identity { env = true }` sets NOMAD_TOKEN"
        )
    if has_unknown_host(setup, request) and not has_token and not is_preflight(setup, request):
        raise HttpError(403, UNKNOWN_HOST)


def _refusal(setup: HttpSetup, request: HTTPConnection) -> str:
    here, path = (request.scope.get("server") or ("", 0))[0], request.scope["path"]
    if path == METRICS:
        # the metrics have an address of their own, and no list of networks
        return (
            ""
            if setup.serves_metrics
            else "the agent's configuration does not enable metrics; set telemetry.prometheus_metrics"
        )
    if _is_from_task(request):
        return ""
    is_served = here == setup.address or (setup.has_loopback and here == "127.0.0.1")
    if not is_served and setup.address not in ("0.0.0.0", "::"):
        return "only metrics are served at this address"
    client, behind = _addresses(request)
    if not setup.may_ask(client):
        return f"{client} {_NOT_ALLOWED}"
    # a proxy must not open the API to more clients than the configuration does
    if behind and not path.startswith(_PUBLIC) and not setup.may_ask(behind):
        return f"{behind} (X-Forwarded-For) {_NOT_ALLOWED}"
    return ""


def has_unknown_host(setup: HttpSetup, request: HTTPConnection) -> bool:
    """Whether the request may come from a web page whose host name was made to resolve to this machine."""
    host, path = request.headers.get("host", ""), request.scope["path"]
    is_exempt = _has_tls(request) or _is_from_task(request) or path == METRICS or path.startswith(_PUBLIC)
    is_listed = host_name(host) in setup.hosts or (
        setup.has_consul_names and host_name(host).endswith(".consul")
    )
    return not (is_exempt or is_listed or is_plain_host(host))


def is_preflight(setup: HttpSetup, request: HTTPConnection) -> bool:
    """Whether a browser asks what a page that may use the API is allowed to send."""
    return request.scope.get("method") == "OPTIONS" and bool(_listed_origin(setup, request))


def added_headers(setup: HttpSetup, request: HTTPConnection) -> dict[str, str]:
    """The headers of every answer."""
    found = {**setup.headers, "X-Content-Type-Options": "nosniff"}
    if origin := _listed_origin(setup, request):
        found |= {"Access-Control-Allow-Origin": origin, "Access-Control-Expose-Headers": "*"}
    return found


def principal(setup: HttpSetup, request: HTTPConnection, route: Route) -> Principal:
    """The caller of a request, for the agent."""
    if _is_from_task(request):
        return Principal(Role.HTTP, address="task API", entry=Entry.TASK)
    if route.path == "/v1/event/stream":
        is_basic = {each.partition(":")[0] for each in request.query_params.getlist("topic")} == {"Service"}
    elif route.path == METRICS:
        is_basic = not setup.metrics_need_token
    else:
        is_basic = PARAMETER.sub("{}", route.path) in _BASIC
    client, behind = _addresses(request)
    is_local = is_loopback(client) and not behind
    return Principal(
        Role.HTTP,
        address=f"{behind} via {client}" if behind else client,
        entry=Entry.BASIC if is_basic and route.method == "GET" else Entry.FULL,
        is_unencrypted=not (is_local or _has_tls(request) or setup.behind_tls_proxy),
    )


def is_public(caller: Principal, route: Route) -> bool:
    """Whether anybody may ask this without a token, although a token would need a policy for it."""
    needs = route.operation.needs if route.operation is not None else None
    return caller.entry is Entry.BASIC and getattr(needs, "capability", "") in PUBLIC - OF_EVERY_TOKEN


def _addresses(request: HTTPConnection) -> tuple[str, str]:
    """The client and, if that is a proxy on this machine, the client on another machine that it names."""
    client = request.client.host if request.client is not None else ""
    named = ",".join(request.headers.getlist("x-forwarded-for")) if is_loopback(client) else ""
    others = (each for each in map(str.strip, reversed(named.split(","))) if not is_loopback(each))
    return client, next(others, "")[:64]


def _listed_origin(setup: HttpSetup, request: HTTPConnection) -> str:
    origin = request.headers.get("origin", "") if setup.origins else ""
    return origin if origin.lower() in setup.origins else ""


def _has_tls(request: HTTPConnection) -> bool:
    return request.scope.get("scheme") in ("https", "wss")


def _is_from_task(request: HTTPConnection) -> bool:
    return bool(request.scope.get("state", {}).get("is_task"))
