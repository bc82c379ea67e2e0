"""Caddy's configuration for the proxies in front of an ingress node: who the client of a request is. Pure.

Theory: an HTTP proxy vouches for headers, and a TCP proxy only for the PROXY header, because it passes on whatever the
client sends after that. So they are two lists. A request that a listed proxy passes on without a client's address has
an unknown client, which no `allow` admits.
"""

from collections.abc import Iterable, Iterator
from ipaddress import ip_network

from daemon.ingress.site import PROXIES, Json, Site

#: CGI and WSGI read an underscore in a header's name as a hyphen.
_FORGED = (
    "Forwarded",
    "X-Forwarded-Port",
    "X-Forwarded-Prefix",
    "X_forwarded*",
    "X-Forwarded_*",
    "X_real_ip",
    "X_real-Ip",
    "X-Real_ip",
    "*client_ip",
    "*_client-ip",
)
#: common libraries prefer these to X-Forwarded-For.
_OTHER_ADDRESSES = ("Client-Ip", "X-Client-Ip", "True-Client-Ip", "X-Cluster-Client-Ip")
#: Caddy skips an entry that it cannot read, such as `unknown`, and takes the one before, which the client has written.
_IPV4, _IPV6 = r"[0-9]+(\.[0-9]+)+(:[0-9]+)?", r"[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*"
_HAS_UNREADABLE_ENTRY = {
    "expression": f'!{{http.request.header.X-Forwarded-For}}.matches(r"^[^,]*(, *({_IPV4}|{_IPV6}) *)*$")'
}


def _ranges(networks: Iterable[str]) -> list[str]:
    """The networks, with each of IPv4 also in its IPv6-mapped form.

    A proxy that listens on IPv6 may write an IPv4 address in its mapped form.
    """
    ranges = []
    for network in map(ip_network, networks):
        ranges.append(str(network))
        if network.version == 4:
            ranges.append(f"::ffff:{network.network_address}/{96 + network.prefixlen}")
    return ranges


def _peer_in(networks: Iterable[str]) -> Json:
    return {"remote_ip": {"ranges": _ranges(networks)}}


def _trusts_headers(site: Site) -> bool:
    return bool(site.settings.trusted_proxies) and site.has(PROXIES)


def server_options(site: Site) -> Json:
    options: Json = {}
    if _trusts_headers(site):
        options["trusted_proxies"] = {"source": "static", "ranges": _ranges(site.settings.trusted_proxies)}
        options["trusted_proxies_strict"] = 1
    if site.settings.proxy_protocol and site.has(PROXIES):
        reader = {
            "wrapper": "proxy_protocol",
            "allow": _ranges(site.settings.proxy_protocol),
            "fallback_policy": "REJECT",
            "timeout": "30s",
        }
        options["listener_wrappers"] = [reader, {"wrapper": "tls"}]
    return options


def client_address(site: Site) -> str:
    """Caddy's placeholder for the address of the client."""
    return "{http.vars.client_ip}" if _trusts_headers(site) else "{http.request.remote.host}"


def client_in(networks: Iterable[str], site: Site) -> Json:
    """A matcher for the clients in these networks."""
    return {"client_ip": {"ranges": _ranges(networks)}} if _trusts_headers(site) else _peer_in(networks)


def unknown_client(site: Site) -> Iterator[Json]:
    """Matchers for the requests for which only the address of a proxy is known."""
    if proxies := site.settings.trusted_proxies + site.settings.proxy_protocol:
        yield client_in(proxies, site)


def ended_tls(site: Site) -> Json | None:
    """Matches the requests that have reached a trusted proxy by HTTPS."""
    if not _trusts_headers(site):
        return None
    # Traefik writes `wss` for a WebSocket, and some chains of proxies write a list
    scheme = {"header_regexp": {"X-Forwarded-Proto": {"pattern": "(?i)^(https|wss)(,|$)"}}}
    return _peer_in(site.settings.trusted_proxies) | scheme


def header_cleanup(site: Site) -> Iterator[Json]:
    """Routes that come first. Applications trust these headers, so no client may set them, even through a proxy."""
    yield {"handle": [{"handler": "headers", "request": {"delete": _FORGED}}]}
    if _trusts_headers(site):
        yield {
            "match": [_HAS_UNREADABLE_ENTRY],
            "handle": [{"handler": "vars", "client_ip": "{http.request.remote.host}"}],
        }
    corrected = {
        name: [{"search_regexp": ".+", "replace": client_address(site)}] for name in _OTHER_ADDRESSES
    }
    yield {
        "match": [{"not": [{"header": dict.fromkeys(_OTHER_ADDRESSES)}]}],
        "handle": [{"handler": "headers", "request": {"replace": corrected}}],
    }


def request_headers(prefix: str, site: Site) -> dict[str, list[str]]:
    """What an instance is told about a request, besides what Caddy sets itself."""
    headers = {"Host": ["{http.request.hostport}"], "X-Real-Ip": [client_address(site)]}
    if _trusts_headers(site):
        headers["X-Forwarded-For"] = [client_address(site)]
        headers["X-Forwarded-Host"] = ["{http.request.hostport}"]
    if prefix:
        headers["X-Forwarded-Prefix"] = [prefix]
    return headers
