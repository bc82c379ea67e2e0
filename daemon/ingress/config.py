"""Writes Caddy's JSON configuration. Pure.

Theory: the configuration names no instance. Caddy asks for them by DNS, so a deployment needs no reload. The only
texts of a job in it are host names, paths and networks, whose rules allow no `{placeholder}`, and base64.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterator
from ipaddress import ip_network
from typing import Any, NamedTuple

from daemon.config.settings import IngressNodeSettings
from daemon.ingress import paths
from daemon.model.addresses import host_port
from daemon.model.ingress import CHALLENGE_PATH, Frontend, IngressConfig, KeyPair, Transport
from daemon.model.route import NO_TLS, Route

Json = dict[str, Any]
#: files in Caddy's working directory.
ADMIN_SOCKET, CLIENT_FILE = "admin.sock", "client.pem"
ZONE = "route.encamp."
#: the prefix of the name of a pool's canaries.
CANARY = "canary-"

#: these came with Caddy 2.7.
MODERN_OPTIONS = ("stream_close_delay", "enable_full_duplex")
_NOT_READY = "This route is not ready.\n"
_DELETED = ("request", "resp_headers", "size", "bytes_read")
_ENCODER = {
    "format": "filter",
    "wrap": {"format": "json", "time_key": "", "level_key": "", "duration_format": "nano"},
    "fields": {each: {"filter": "delete"} for each in _DELETED},
}
#: besides failed connections: a request that has found no instance yet, and a GET in its first 300 ms. Caddy's default
#: would repeat a GET that crashes the application 50 times.
_RETRIED = [
    {"not": [{"vars_regexp": {"{http.reverse_proxy.upstream.hostport}": {"pattern": r":\d+$"}}}]},
    {"method": ["GET"], "vars_regexp": {"{http.request.duration_ms}": {"pattern": r"^[12]?\d?\d(\.|$)"}}},
]
#: Caddy starts with this, and serves nothing.
BASE: Json = {
    "admin": {"listen": f"unix/{ADMIN_SOCKET}", "origins": ["localhost"], "config": {"persist": False}},
    # Caddy 2.6 encodes each request for the proxy's debug log, even if that level is off
    "logging": {"logs": {"default": {"encoder": _ENCODER, "exclude": ["http.handlers.reverse_proxy"]}}},
}


class Site(NamedTuple):
    """What differs between ingress nodes."""

    settings: IngressNodeSettings
    dns_port: int
    #: Caddy has the `MODERN_OPTIONS`.
    is_modern: bool = True


def caddy_config(config: IngressConfig, site: Site) -> Json:
    settings = site.settings
    plain: list[Json] = []
    secure: list[Json] = []
    if config.thumbprint:
        # only this cluster's account can use such a response, so it is safe for any token (RFC 8555, 8.1)
        token = {"name": "token", "pattern": f"^{re.escape(CHALLENGE_PATH)}([A-Za-z0-9_-]+)$"}
        plain.append(
            _when({"path_regexp": token}, _respond(200, f"{{http.regexp.token.1}}.{config.thumbprint}"))
        )
    for each, match, handlers in _rules(config, site):
        route = each.route
        if route.tls == NO_TLS:
            plain += _logged(route, *handlers)
        else:
            plain += _logged(
                route, _when(match, _redirect("https", each.redirect_to or route.host, settings))
            )
        if route.host in config.certificates:
            secure += _logged(route, *handlers)

    def server(port: int, routes: list[Json]) -> Json:
        return {
            "listen": [host_port(settings.address, port)],
            "routes": [
                _when(paths.REFUSED, _respond(400, paths.REFUSAL)),
                *paths.merge_leading_slashes(frontend.route for frontend in config.frontends),
                *routes,
                {"handle": [_respond(404, "There is no route for this host name and path.\n")]},
            ],
            "automatic_https": {"disable": True},
            "protocols": ["h1", "h2"],
            "read_header_timeout": "30s",
            "logs": {},
        } | ({"enable_full_duplex": True} if site.is_modern else {})

    # by name alone, Caddy could choose the certificate of another job that also lists this name
    policies: list[Json] = [
        {"match": {"sni": [host]}, "certificate_selection": {"any_tag": [_tag(pair)]}}
        for host, pair in config.certificates.items()
    ]
    servers = {
        "http": server(settings.http_port, plain),
        "https": server(settings.https_port, secure) | {"tls_connection_policies": policies or [{}]},
    }
    http = {"http_port": settings.http_port, "https_port": settings.https_port, "servers": servers}
    # only the proxy's log says that an instance has broken off a response
    logging = {"logs": {"default": {"encoder": _ENCODER}}} if site.is_modern else BASE["logging"]
    return BASE | {
        "logging": logging,
        "apps": {"http": http, "tls": tls_app(*dict.fromkeys(config.certificates.values()))},
    }


def tls_app(*pairs: KeyPair) -> Json:
    loaded = [{"certificate": each.chain, "key": each.key, "tags": [_tag(each)]} for each in pairs]
    # with stapling, a job's certificate could make Caddy request any URL, and wait for it in each reload
    return {
        "certificates": {"load_pem": loaded},
        "disable_ocsp_stapling": True,
        "cache": {"capacity": 1_000_000},
    }


def _tag(pair: KeyPair) -> str:
    return hashlib.sha256(pair.chain.encode()).hexdigest()[:32]


def _when(match: Json, *handlers: Json) -> Json:
    return {"match": [match], "handle": handlers, "terminal": True}


def _logged(route: Route, *rules: Json) -> Iterator[Json]:
    """Put what access_log.py needs into `user_id`: Caddy 2.6 can set no other field of its access log."""
    for rule in rules:
        label: Json = {"handler": "map", "destinations": ["{http.auth.user.id}"], "defaults": [route.id]}
        if rule["handle"][-1]["handler"] == "reverse_proxy":
            headers = "{http.reverse_proxy.upstream.latency_ms}/{http.response.header.Content-Length}"
            error = "{http.error.message}"
            label |= {
                "source": "{http.request.method} {http.request.orig_uri}",
                "mappings": [{"input": f"GET {route.path}", "outputs": [f"{route.id} {headers}/1 {error}"]}],
                "defaults": [f"{route.id} {headers} {error}"],
            }
        yield rule | {"handle": (label, *rule["handle"])}


def _respond(status: int, body: str, headers: Json | None = None) -> Json:
    return {"handler": "static_response", "status_code": status, "body": body, "headers": headers}


def _redirect(scheme: str, host: str, settings: IngressNodeSettings) -> Json:
    port, usual = (settings.https_port, 443) if scheme == "https" else (settings.http_port, 80)
    origin = f"{scheme}://{host}" if port == usual else f"{scheme}://{host}:{port}"
    return _respond(308, "", {"Location": [origin + "{http.request.uri}"]})


def _rules(config: IngressConfig, site: Site) -> Iterator[tuple[Frontend, Json, list[Json]]]:
    """Each matcher of a frontend, with Caddy's routes for it. All access rules come before any request is forwarded."""
    frontends = sorted(config.frontends, key=lambda frontend: -len(frontend.route.path))
    paths_by_host = defaultdict(list)
    for frontend in frontends:
        paths_by_host[frontend.route.host].append(frontend.route.path)
    for frontend in frontends:
        route = frontend.route
        if route.is_protected and not frontend.redirect_to:
            for match in paths.protected(route, paths_by_host[route.host]):
                yield frontend, match, list(_refusals(frontend, match))
    for frontend in frontends:
        match = paths.served(frontend.route)
        yield frontend, match, list(_routes(frontend, match, config, site))


def _refusals(frontend: Frontend, match: Json) -> Iterator[Json]:
    route = frontend.route
    if route.allow:
        allowed = {"remote_ip": {"ranges": [str(ip_network(each)) for each in route.allow]}}
        yield _when(match | {"not": [allowed]}, _respond(403, "Your address is not allowed.\n"))
    if route.basic_auth and not frontend.credentials:
        yield _when(match, _respond(503, _NOT_READY))
    elif route.basic_auth:
        # Caddy's own handler spends about a second on bcrypt for each wrong guess, at the cost of all routes
        known = {"header": {"Authorization": frontend.credentials}}
        challenge = {"WWW-Authenticate": [f'Basic realm="{route.id}", charset="UTF-8"']}
        yield _when(match | {"not": [known]}, _respond(401, "A password is required.\n", challenge))


def _routes(frontend: Frontend, match: Json, config: IngressConfig, site: Site) -> Iterator[Json]:
    route, authority = frontend.route, frontend.transport.authority
    if frontend.redirect_to:
        yield _when(
            match, _redirect("http" if route.tls == NO_TLS else "https", frontend.redirect_to, site.settings)
        )
        return
    if authority and authority not in config.roots:
        yield _when(match, _respond(503, _NOT_READY))
        return
    prefix = route.path.rstrip("/") if route.strip_path else ""
    if prefix:
        yield _when(match | paths.unstrippable(route), _respond(400, f"Write {prefix}/ unencoded.\n"))
        # without the slash, a browser would resolve the page's relative links outside the route
        page = {"path": [prefix], "method": ["GET"], "header": {"Accept": ["*text/html*"]}}
        for query, suffix in (("^$", ""), (".", "?{http.request.uri.query}")):
            asked = {"vars_regexp": {"{http.request.uri.query}": {"pattern": query}}}
            yield _when(match | page | asked, _respond(302, "", {"Location": [f"{prefix}/{suffix}"]}))
    rewrite = [{"handler": "rewrite", "strip_path_prefix": prefix}] if prefix else []
    proxy = _proxy(_transport(frontend.transport, config, site), prefix, site)
    if route.canary_percent:
        # the id of a request is random
        chosen = {"expression": f'{{http.request.uuid}} < "{0xFFFF * route.canary_percent // 100:04x}g"'}
        yield _when(match | chosen, *rewrite, proxy | _upstreams(CANARY + frontend.pool, site))
    yield _when(match, *rewrite, proxy | _upstreams(frontend.pool, site))


def _resolver(site: Site) -> Json:
    # over TCP, no response is truncated
    return {"addresses": [f"tcp/127.0.0.1:{site.dns_port}"]}


def _upstreams(pool: str, site: Site) -> Json:
    return {
        "dynamic_upstreams": {
            "source": "srv",
            "name": f"{pool}.{ZONE}",
            "refresh": "250ms",
            "resolver": _resolver(site),
        }
    }


def _proxy(transport: Json, prefix: str, site: Site) -> Json:
    own = {"Host": ["{http.request.hostport}"], "X-Real-Ip": ["{http.request.remote.host}"]}
    own |= {"X-Forwarded-Prefix": [prefix]} if prefix else {}
    # applications trust these headers, so clients must not set them
    forged = [each for each in ("Forwarded", "X-Forwarded-Port", "X-Forwarded-Prefix") if each not in own]
    return {
        "handler": "reverse_proxy",
        "transport": transport,
        "load_balancing": {"try_duration": "5s", "try_interval": "100ms", "retry_match": _RETRIED},
        "headers": {"request": {"set": own, "delete": forged}},
    } | ({"stream_close_delay": "1h"} if site.is_modern else {})


def _transport(transport: Transport, config: IngressConfig, site: Site) -> Json:
    found: Json = {
        "protocol": "http",
        "resolver": _resolver(site),
        "dial_timeout": "1500ms",
        "compression": False,
        # shorter than that of any common server: a POST fails if it meets the end of an idle connection
        "keep_alive": {"idle_timeout": "1500ms", "max_idle_conns_per_host": 1024},
        "versions": (["2"] if transport.authority else ["h2c", "2"]) if transport.is_http2 else ["1.1"],
    }
    if transport.authority:
        roots = re.findall(r"BEGIN CERTIFICATE-+([^-]+)", config.roots[transport.authority])
        found["tls"] = {
            "server_name": transport.server_name,
            "root_ca_pool": ["".join(each.split()) for each in roots],
            "handshake_timeout": "10s",
        }
        if config.client is not None:
            found["tls"] |= {
                "client_certificate_file": CLIENT_FILE,
                "client_certificate_key_file": CLIENT_FILE,
            }
    return found
