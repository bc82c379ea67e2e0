"""Caddy's configuration for choosing an instance, and for sending it a request. Pure.

Theory: Caddy does not cache a DNS response without records, and looks up under one lock for all routes. So an empty
pool has a record too, with the name `WAITING` or `DOWN`. For those, a header gets a value that cannot be sent. The
attempt then fails without any connection, and the rules for retries decide whether the request waits. That concerns
only the requests that were under way when the pool became empty; later ones stop at the gate (`gate.py`).
"""

import hashlib
import re
from collections.abc import Iterator
from functools import lru_cache
from ipaddress import ip_address

from daemon.ingress import proxies
from daemon.ingress.site import PROXIES, STREAMS, Json, Site
from daemon.model.networking.ingress import Frontend, IngressConfig, Transport, Upstream
from daemon.model.networking.route import BY_ADDRESS, BY_COOKIE, UPSTREAMS_REFRESH_MS, Route

#: in Caddy's working directory.
CLIENT_FILE = "client.pem"
#: there too, with the name of a pool: its requests must pass the gate.
CLOSED_PREFIX = "closed-"
#: the gate's name in Caddy's log, where no instance has an address for a name.
GATE = "127.0.0.1:"
#: tells the gate the address of the client.
CLIENT_HEADER = "Encamp-Client"
ZONE = "route.encamp."
#: prefixes of a pool's name: for its canaries if it has any, and for its instances of both kinds.
CANARY, ALL = "canary-", "all-"
#: the names in the record of an empty pool: if an instance is expected, and if none is.
WAITING, DOWN = f"waiting.{ZONE}", f"down.{ZONE}"
#: WebSockets and event streams are mostly idle. For them, pools and instances have this as the second label of their
#: names, so that Caddy counts them apart from other open requests.
STREAM = "stream"
#: likewise for the other requests to an instance in overtime (`departures.py`), apart from those before its stop.
OVERTIME = "overtime"

_CHOSEN = "{http.reverse_proxy.upstream.host}"
_INVALID = "{encamp.invalid}"
_KIND = "{http.vars.kind}"
#: a handler that comes before all routes.
STOP_WITHOUT_INSTANCE: Json = {
    "handler": "map",
    "source": _CHOSEN,
    "destinations": [_INVALID],
    "mappings": [{"input": name, "outputs": ["\n"]} for name in (WAITING, DOWN)],
    "defaults": [""],
}
#: a route that comes before all others.
MARK_STREAMS: Json = {
    "match": [{"header": {"Upgrade": []}}, {"header": {"Accept": ["text/event-stream*"]}}],
    "handle": [{"handler": "vars", "kind": f".{STREAM}"}],
}
HAS_NO_INSTANCE: Json = {"vars": {_CHOSEN: [WAITING, DOWN]}}
#: besides failed connections: a request that has found no instance yet, and a GET in its first 300 ms. Caddy's default
#: would repeat a GET that crashes the application 50 times.
_RETRIED = [
    {"not": [{"vars_regexp": {"{http.reverse_proxy.upstream.hostport}": {"pattern": r":\d+$"}}}]},
    {"vars": {_CHOSEN: [WAITING]}},
    {
        "method": ["GET"],
        "not": [HAS_NO_INSTANCE],
        "vars_regexp": {"{http.request.duration_ms}": {"pattern": r"^[12]?\d?\d(\.|$)"}},
    },
]
#: Caddy has no setting for never closing the WebSockets of a replaced configuration.
_STREAM_LIFETIME = "8760h"


def host_name(instance: Upstream, kind: str = "") -> str:
    """An SRV record cannot hold an address, so the name is the address in hex. `kind`: `STREAM` or `OVERTIME`."""
    label = ip_address(instance.address).packed.hex()
    return f"{label}.{kind}.{ZONE}" if kind else f"{label}.{ZONE}"


@lru_cache(8192)
def instance_name(instance: Upstream, kind: str = "") -> str:
    """The instance's name in Caddy's log and admin API."""
    return f"{host_name(instance, kind)}:{instance.port}"


def without_kind(name: str) -> str:
    """The name of an instance without the label of its kind."""
    return name.replace(f".{STREAM}.", ".").replace(f".{OVERTIME}.", ".")


def handlers(frontend: Frontend, config: IngressConfig, site: Site) -> Iterator[tuple[Json, Json]]:
    """Matchers, each with the handler for its requests. The last one matches all."""
    route = frontend.route
    if route.canary_percent:
        canaries = _handler(frontend, CANARY, config, site)
        # the id of a request is random hex, so this share of all ids sorts before the threshold. The "g"
        # sorts after all hex digits, which includes the ids that begin with the threshold itself
        threshold = 0xFFFF * route.canary_percent // 100
        drawn: Json = {"expression": f'{{http.request.uuid}} < "{threshold:04x}g"'}
        if route.sticky == BY_COOKIE:
            yield _has_cookie(_cookie(route, CANARY)), _handler(frontend, ALL, config, site)
            drawn["not"] = [_has_cookie(_cookie(route, ""))]
        yield drawn, canaries
    yield {}, _handler(frontend, "", config, site)


def gate(frontend: Frontend, site: Site, response_headers: Json) -> Json:
    """The handler that asks the gate while the pool is closed. Its response is the client's, unless it is 204."""
    ask = {
        "handler": "reverse_proxy",
        "upstreams": [{"dial": f"{GATE}{site.gate_port}"}],
        # as a GET, the question leaves the body for the instance
        "rewrite": {"method": "GET", "uri": f"/{site.gate_secret}/{frontend.pool}?"},
        "headers": {
            "request": {"set": {CLIENT_HEADER: [proxies.client_address(site)]}},
            "response": {"set": response_headers},
        },
        "handle_response": [{"match": {"status_code": [204]}, "routes": [{"handle": [{"handler": "vars"}]}]}],
    }
    is_closed = {"file": {"try_files": [f"{CLOSED_PREFIX}{frontend.pool}"]}}
    return {"handler": "subroute", "routes": [{"match": [is_closed], "handle": [ask]}]}


def _cookie(route: Route, subset: str) -> str:
    """The name of a sticky route's cookie.

    Each route has its own, because Caddy sets it for all paths of the host.
    """
    cohort = CANARY if subset else ""
    return f"encamp-{cohort}{hashlib.sha256(route.id.encode()).hexdigest()[:8]}"


def _has_cookie(name: str) -> Json:
    return {"header": {"Cookie": [f"*{name}=*"]}}


def _policy(frontend: Frontend, subset: str, site: Site) -> Json:
    route = frontend.route
    least_busy = {"policy": "least_conn"}
    if route.sticky == BY_ADDRESS:
        return {"policy": "client_ip_hash" if site.has(STREAMS) else "ip_hash"}
    if route.sticky == BY_COOKIE:
        policy: Json = {"policy": "cookie", "name": _cookie(route, subset), "secret": frontend.pool}
        if site.has(STREAMS):
            policy["fallback"] = least_busy
        return policy
    # with HTTP/2, least_conn would count idle gRPC streams as load
    return {"policy": "random"} if frontend.transport.is_http2 else least_busy


def _handler(frontend: Frontend, subset: str, config: IngressConfig, site: Site) -> Json:
    """The handler that forwards to a pool. `subset`: `ALL`, `CANARY`, or "" for all but the canaries."""
    route = frontend.route
    headers = proxies.request_headers(route.path if route.strips_prefix else "", site)
    headers["X-Real-Ip"][0] += _INVALID  # empty, unless the pool has no instance
    # stickiness goes by the instance's host name, so a sticky route uses no separate names for streams
    kind = "" if route.sticky else _KIND
    handler = {
        "handler": "reverse_proxy",
        "dynamic_upstreams": {
            "source": "srv",
            "name": f"{subset}{frontend.pool}{kind}.{ZONE}",
            "refresh": f"{UPSTREAMS_REFRESH_MS}ms",
            "resolver": _resolver(site),
        },
        "transport": _transport(frontend.transport, config, site) | _timeout(route),
        "load_balancing": {
            "selection_policy": _policy(frontend, subset, site),
            "try_duration": "5s",
            "try_interval": "100ms",
            "retry_match": _RETRIED,
        },
        "headers": {"request": {"set": headers}},
    }
    if site.has(STREAMS):
        handler["stream_close_delay"] = _STREAM_LIFETIME
    return handler


def _timeout(route: Route) -> Json:
    # Caddy reads a number as nanoseconds, and responds with 504
    return {"response_header_timeout": route.response_timeout_ns} if route.response_timeout_ns else {}


def _resolver(site: Site) -> Json:
    # over TCP, no response is truncated
    return {"addresses": [f"tcp/127.0.0.1:{site.dns_port}"]}


def _transport(transport: Transport, config: IngressConfig, site: Site) -> Json:
    options: Json = {
        "protocol": "http",
        "resolver": _resolver(site),
        "dial_timeout": "1500ms",
        "compression": False,
        # shorter than that of any common server: a POST fails if it meets the end of an idle connection
        "keep_alive": {"idle_timeout": "1500ms", "max_idle_conns_per_host": 1024},
        "versions": ["1.1"],
    }
    if transport.is_http2:
        options["versions"] = ["2"] if transport.authority else ["h2c", "2"]
    if transport.authority:
        options["tls"] = _tls(transport, config, site)
    return options


def _tls(transport: Transport, config: IngressConfig, site: Site) -> Json:
    blocks = re.findall(r"BEGIN CERTIFICATE-+([^-]+)", config.roots[transport.authority])
    roots = ["".join(block.split()) for block in blocks]
    tls: Json = {"server_name": transport.server_name, "handshake_timeout": "10s"}
    if site.has(PROXIES):
        tls["ca"] = {"provider": "inline", "trusted_ca_certs": roots}
    else:
        tls["root_ca_pool"] = roots
    if config.client is not None:
        tls |= {"client_certificate_file": CLIENT_FILE, "client_certificate_key_file": CLIENT_FILE}
    return tls
