"""Which requests are answered at all, by their addresses and headers. Pure."""

from __future__ import annotations

from starlette.requests import HTTPConnection

from daemon.agent.http_setup import HttpSetup, is_plain_host
from daemon.api.access import Entry, Principal, Role
from daemon.http.route import PARAMETER, Route

METRICS = "/v1/metrics"
#: the routes that answer GET in every cluster, besides the events of services.
_BASIC = frozenset(
    {METRICS, "/v1/services", "/v1/service/{}", "/v1/status/leader", "/v1/agent/health"}
    | {"/.well-known/jwks.json", "/.well-known/openid-configuration"}
)


def principal(request: HTTPConnection, route: Route) -> Principal:
    """The caller of a request, for the agent."""
    if route.path == "/v1/event/stream":
        is_basic = {each.partition(":")[0] for each in request.query_params.getlist("topic")} == {"Service"}
    else:
        is_basic = PARAMETER.sub("{}", route.path) in _BASIC
    entry = Entry.BASIC if is_basic and route.method == "GET" else Entry.FULL
    return Principal(Role.HTTP, address=request.client.host if request.client else "", entry=entry)


def refusal(setup: HttpSetup, request: HTTPConnection) -> str:
    """Why this request is not answered; "" when it is."""
    here, path = (request.scope.get("server") or ("", 0))[0], request.scope["path"]
    if path == METRICS:
        # whoever reaches the address of the metrics may read them
        return "" if setup.serves_metrics else "the agent's configuration does not enable metrics"
    client = request.client.host if request.client is not None else ""
    if here != setup.address and setup.address not in ("0.0.0.0", "::"):
        return "only metrics are served at this address"
    if not setup.may_ask(client):
        return (
            f"{client} is not allowed: http.networks in the agent's configuration lists the allowed networks"
        )
    if path.startswith("/.well-known/"):
        # these documents are public, and a reverse proxy is the usual way to offer them over TLS
        return ""
    # a proxy must not open the API to more clients than the configuration does
    behind = ",".join(request.headers.getlist("x-forwarded-for")) if _is_local(client) else ""
    origin = next((each for each in map(str.strip, reversed(behind.split(","))) if not _is_local(each)), "")
    if origin and not setup.may_ask(origin):
        return (
            f"{origin} (X-Forwarded-For) is not allowed: http.networks in the agent's configuration lists "
            "the allowed networks"
        )
    return (
        ""
        if is_plain_host(request.headers.get("host", ""))
        else "use an IP address or localhost as the host name"
    )


def _is_local(client: str) -> bool:
    return client.removeprefix("::ffff:").startswith("127.") or client == "::1"
