"""Caddy's configuration for the proxies in front of an ingress node: who the client of a request is. Pure.

Theory: an HTTP proxy vouches for headers, and a TCP proxy only for the PROXY header, because it passes on whatever the
client sends after that. So they are two lists. A request that a listed proxy passes on without a client's address has
an unknown client, which no `allow` admits.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network

from daemon.ingress.site import PROXIES, Json, Site


def _ranges(networks: Iterable[str]) -> list[str]:
    return [str(ip_network(network)) for network in networks]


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
    """A placeholder."""
    return "{http.vars.client_ip}" if _trusts_headers(site) else "{http.request.remote.host}"


def client_in(networks: Iterable[str], site: Site) -> Json:
    """A matcher."""
    return {"client_ip": {"ranges": _ranges(networks)}} if _trusts_headers(site) else _peer_in(networks)


def unknown_client(site: Site) -> Json | None:
    """Matches the requests for which only the address of a proxy is known."""
    proxies = site.settings.trusted_proxies + site.settings.proxy_protocol
    return client_in(proxies, site) if proxies else None


def ended_tls(site: Site) -> Json | None:
    """Matches the requests that have reached a trusted proxy by HTTPS."""
    if not _trusts_headers(site):
        return None
    return _peer_in(site.settings.trusted_proxies) | {"header": {"X-Forwarded-Proto": ["https"]}}


def request_headers(prefix: str, site: Site) -> Json:
    """Applications trust these headers, so clients must not set them, not even through a trusted proxy."""
    own = {"Host": ["{http.request.hostport}"], "X-Real-Ip": [client_address(site)]}
    forged = ["Forwarded", "X-Forwarded-Port"]
    if _trusts_headers(site):
        own["X-Forwarded-For"] = [client_address(site)]
        own["X-Forwarded-Host"] = ["{http.request.hostport}"]
    if prefix:
        own["X-Forwarded-Prefix"] = [prefix]
    else:
        forged.append("X-Forwarded-Prefix")
    return {"set": own, "delete": forged}
