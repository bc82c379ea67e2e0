"""Writes Caddy's JSON configuration. Pure.

Theory: the configuration names no instance. Caddy asks for them by DNS, so a deployment needs no reload. The only
texts of a job in it are namespaces, host names, paths and networks, whose rules allow no `{placeholder}`, and base64.
"""

import re
from collections import defaultdict
from collections.abc import Iterator

from daemon.config.settings import IngressNodeSettings
from daemon.ingress import certificates, forwarding, pages, paths, proxies, recent, reloads
from daemon.ingress.site import STREAMS, Json, Site
from daemon.model.networking.ingress import CHALLENGE_PATH, Frontend, IngressConfig
from daemon.model.networking.route import ACME, NO_TLS

#: for load balancers. With a usual name, the monitor of a service whose route is gone would see a success.
_HEALTH_PATH = "/.encamp/health"
_UNKNOWN_CLIENT = "The proxy in front of this server has not passed on your address.\n"
_NOT_READY = "This route is not ready.\n"
_DELETED = ("request", "resp_headers", "size", "bytes_read")
_ENCODER = {
    "format": "filter",
    "wrap": {"format": "json", "time_key": "", "level_key": "", "duration_format": "nano"},
    "fields": {each: {"filter": "delete"} for each in _DELETED},
}
_CONNECTION = "{encamp.connection}"
#: with full duplex, Go drops a connection without notice if a request's body was not read (golang/go#68560).
_CLOSE_AFTER_BODY: Json = {
    "handler": "map",
    "source": "{http.request.proto} {http.request.method} {http.request.header.Content-Length}",
    "destinations": [_CONNECTION],
    "mappings": [{"input_regexp": r"^HTTP/(2.*|1\.1 (GET|HEAD) )$", "outputs": ["keep-alive"]}],
    "defaults": ["close"],
}


def base_config(site: Site) -> Json:
    """Caddy starts with this, and serves nothing."""
    log: Json = {"encoder": _ENCODER}
    # only the proxy's log says that an instance has broken off a response, but Caddy 2.6 encodes each request for it
    if not site.has(STREAMS):
        log["exclude"] = ["http.handlers.reverse_proxy"]
    return {"logging": {"logs": {"default": log}}}


def caddy_config(config: IngressConfig, site: Site) -> Json:
    """The whole configuration: one server for HTTP, and one for HTTPS."""
    settings = site.settings
    secure_hosts = {frontend.route.host for frontend in config.frontends if frontend.route.tls != NO_TLS}
    ended_tls = proxies.ended_tls(site)
    plain: list[Json] = []
    secure: list[Json] = []
    for frontend, match, rules in _rules(config, site):
        route = frontend.route
        if route.host in secure_hosts or settings.trusted_proxies:
            secure += _logged(frontend, site, *rules)
        if route.tls != NO_TLS and route.redirect_http:
            unencrypted = match if ended_tls is None else match | {"not": [ended_tls]}
            redirect = _redirect("https", frontend.redirect_to or route.host, settings)
            plain += _logged(frontend, site, _when(unencrypted, redirect))
            if ended_tls is None:
                continue  # all requests are redirected, because no proxy in front ends TLS
        plain += _logged(frontend, site, *rules)

    servers = {
        "http": _server(settings.http_port, plain, config, site),
        "https": _server(settings.https_port, secure, config, site),
    }
    servers["https"]["tls_connection_policies"] = certificates.connection_policies(config, site)
    http = {
        "http_port": settings.http_port,
        "https_port": settings.https_port,
        "servers": servers,
        "shutdown_delay": f"{reloads.OVERLAP_S}s",
    }
    return base_config(site) | {"apps": {"http": http, "tls": certificates.tls_app(config, site)}}


def _server(port: int, rules: list[Json], config: IngressConfig, site: Site) -> Json:
    page_headers = {name: [value] for name, value in pages.HEADERS.items()}
    on_error = [
        _when(forwarding.HAS_NO_INSTANCE, _respond(503, pages.UNAVAILABLE, page_headers)),
        {"handle": [_respond("{http.error.status_code}", "")]},
    ]
    server = {
        "listen": [reloads.listen_address(port, site)],
        "routes": [
            {"handle": [_CLOSE_AFTER_BODY, forwarding.STOP_WITHOUT_INSTANCE]},
            forwarding.MARK_STREAMS,
            *proxies.header_cleanup(site),
            reloads.CLOSE_WHEN_REPLACED,
            _when(paths.REFUSED, _respond(400, paths.REFUSAL)),
            *paths.normalizations(frontend.route for frontend in config.frontends),
            *_challenges(config),
            *rules,
            _when({"path": [_HEALTH_PATH]}, _respond(200, "ok\n")),
            {"handle": [_respond(404, "There is no route for this host name and path.\n")]},
        ],
        "errors": {"routes": on_error},
        "automatic_https": {"disable": True},
        "protocols": ["h1", "h2"],
        "read_header_timeout": "30s",
        "logs": {},
    }
    if site.has(STREAMS):
        server["enable_full_duplex"] = True
    return server | proxies.server_options(site)


def _challenges(config: IngressConfig) -> Iterator[Json]:
    """The route that responds to ACME's HTTP challenges, if a host needs it.

    Only this cluster's account can use such a response, so it is safe for any token (RFC 8555, 8.1).
    """
    hosts = sorted({frontend.route.host for frontend in config.frontends if frontend.route.tls == ACME})
    if hosts and config.thumbprint:
        token = {"name": "token", "pattern": f"^{re.escape(CHALLENGE_PATH)}([A-Za-z0-9_-]+)$"}
        response = _respond(200, f"{{http.regexp.token.1}}.{config.thumbprint}")
        yield _when({"host": hosts, "path_regexp": token}, response)


def _when(match: Json, *handlers: Json) -> Json:
    return {"match": [match], "handle": handlers, "terminal": True}


def _logged(frontend: Frontend, site: Site, *rules: Json) -> Iterator[Json]:
    """The rules, each with a first handler that labels its requests for the access log.

    The label goes into `user_id`, the only field that Caddy 2.6 can set. `_Line` in access_log.py has its
    format.
    """
    route = frontend.route
    request = recent.description(frontend.namespace, proxies.client_address(site))
    for rule in rules:
        outcome = route.id
        if rule["handle"][-1]["handler"] == "reverse_proxy":
            target = f"{route.id}|{{http.reverse_proxy.upstream.hostport}}"
            if route.protocol == "h2c":
                target += "|{http.response.header.Grpc-Status}"
            headers = "{http.reverse_proxy.upstream.latency_ms}/{http.response.header.Content-Length}"
            outcome = f"{target} {headers} {{http.error.message}}"
        label = {
            "handler": "map",
            "destinations": ["{http.auth.user.id}"],
            "defaults": [f"{outcome}\n{request}"],
        }
        yield rule | {"handle": (label, *rule["handle"])}


def _respond(status: int | str, body: str, headers: Json | None = None) -> Json:
    headers = {"Connection": [_CONNECTION], **(headers or {})}
    return {"handler": "static_response", "status_code": status, "body": body, "headers": headers}


def _redirect(scheme: str, host: str, settings: IngressNodeSettings) -> Json:
    http_port, https_port = settings.public_ports
    port = https_port if scheme == "https" else http_port
    usual = 443 if scheme == "https" else 80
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
                yield frontend, match, list(_refusals(frontend, match, site))
    for frontend in frontends:
        match = paths.served(frontend.route)
        yield frontend, match, list(_routes(frontend, match, config, site))


def _refusals(frontend: Frontend, match: Json, site: Site) -> Iterator[Json]:
    """Caddy's routes that enforce `allow` and `basic_auth`."""
    route = frontend.route
    if route.allow:
        for unknown in proxies.unknown_client(site):
            yield _when(match | unknown, _respond(403, _UNKNOWN_CLIENT))
        allowed = proxies.client_in(route.allow, site)
        yield _when(match | {"not": [allowed]}, _respond(403, "Your address is not allowed.\n"))
    if route.basic_auth and not frontend.credentials:
        yield _when(match, _respond(503, _NOT_READY))
    elif route.basic_auth:
        # Caddy's own handler spends about a second on bcrypt for each wrong guess, at the cost of all routes
        known = {"header": {"Authorization": frontend.credentials}}
        challenge = {"WWW-Authenticate": [f'Basic realm="{route.id}", charset="UTF-8"']}
        yield _when(match | {"not": [known]}, _respond(401, "A password is required.\n", challenge))


def _routes(frontend: Frontend, match: Json, config: IngressConfig, site: Site) -> Iterator[Json]:
    """Caddy's routes that redirect or forward the requests of a frontend."""
    route = frontend.route
    authority = frontend.transport.authority
    if frontend.redirect_to:
        if ended_tls := proxies.ended_tls(site):
            yield _when(match | ended_tls, _redirect("https", frontend.redirect_to, site.settings))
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
        yield from _slash_redirects(match, prefix)
    rewrite = [{"handler": "rewrite", "strip_path_prefix": prefix}] if prefix else []
    gate = forwarding.gate(frontend, site, {"Connection": [_CONNECTION]})
    for share, handler in forwarding.handlers(frontend, config, site):
        yield _when(match | share, gate, *rewrite, handler)


def _slash_redirects(match: Json, prefix: str) -> Iterator[Json]:
    """Caddy's routes that redirect a browser from `/prefix` to `/prefix/`, keeping the query if there is one."""
    # without the slash, a browser would resolve the page's relative links outside the route
    page = {"path": [prefix], "method": ["GET"], "header": {"Accept": ["*text/html*"]}}
    for query, suffix in (("^$", ""), (".", "?{http.request.uri.query}")):
        asked = {"vars_regexp": {"{http.request.uri.query}": {"pattern": query}}}
        yield _when(match | page | asked, _respond(302, "", {"Location": [f"{prefix}/{suffix}"]}))
