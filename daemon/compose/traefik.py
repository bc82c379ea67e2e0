"""Converts a service's labels for Traefik into tags for its Nomad provider, and labels for its Docker provider. Pure.

Theory: Traefik connects to the allocation's own address, so nothing is published for it. If the service publishes the
ports anyway, the tags name those, which a Traefik on another node reaches too. The engine does not know the
allocation's address, so the container's labels name it in a URL.
"""

import re
from dataclasses import dataclass, field

from daemon.compose.network import Network
from daemon.compose.service import Service

_PORT = re.compile(r"traefik\.\w+\.services\.[^.]+\.loadbalancer\.server\.port", re.IGNORECASE)
_OBJECT = re.compile(r"traefik\.(http|tcp|udp)\.(routers|services)\.([^.]+)\.(.+)", re.IGNORECASE)
_NETWORK = "traefik.docker.network"
_IMAGE_PORT = "${image.port}"
DISABLED = "traefik.enable=false"


@dataclass
class Routing:
    """The attributes of the `service` block, and the labels of the container."""

    port: str | None
    address_mode: str | None = None
    tags: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)


def labels_of(service: Service) -> dict[str, str]:
    """The labels that configure Traefik."""
    labels = service.get("labels", {}) | service.get("deploy.labels", {})
    return {key: service.verbatim(each or "") for key, each in labels.items() if key.startswith("traefik.")}


def is_routed(service: Service) -> bool:
    """Whether Traefik shall send requests to it."""
    labels = labels_of(service)
    return bool(labels) and labels.get("traefik.enable", "").lower() != "false"


def routing(service: Service, network: Network) -> Routing:
    labels = {key: each for key, each in labels_of(service).items() if key != _NETWORK}
    if not is_routed(service):
        return Routing(network.first_port, tags=_tags(labels), labels=labels)
    ports = _server_ports(service, labels)
    labels = {key: each for key, each in labels.items() if not _PORT.fullmatch(key)}
    inner = {f"{server}.port": port for server, port in ports.items()}
    first = next(filter(str.isdecimal, ports.values()), None)
    if network.mode != "bridge":
        return Routing(first, tags=_tags(labels | inner), labels=labels | inner)
    outer = {
        key: network.label_of(port, "udp" if key.startswith("traefik.udp.") else "tcp")
        for key, port in inner.items()
    }
    own = _with_urls(labels, ports)
    if outer and all(outer.values()):
        mapped = {key: f"${{NOMAD_HOST_PORT_{label}}}" for key, label in outer.items()}
        return Routing(next(iter(outer.values())), tags=_tags(labels | mapped), labels=own)
    return Routing(first, "driver", _tags(labels | inner), own)


def _tags(labels: dict[str, str]) -> list[str]:
    """What one container's labels define, the others refer to by the name of the provider."""
    return [f"{key}={re.sub(r'@docker(?= *,|$)', '@nomad', each)}" for key, each in labels.items()]


def _server_ports(service: Service, labels: dict[str, str]) -> dict[str, str]:
    """The prefix of each server's labels -> its port in the container, with Traefik's defaults for both."""
    objects = [(each[1].lower(), each[2].lower(), each[3]) for each in map(_OBJECT.fullmatch, labels) if each]
    known = {key.lower(): each for key, each in labels.items()}
    listed = [str(each.get("target")) for each in service.get("ports", [])]
    listed += [re.split("[-/]", each)[0] for each in service.get("expose", [])]
    usual = min(filter(str.isdecimal, listed), key=lambda each: (len(each), each), default=_IMAGE_PORT)
    found = {}
    for protocol in dict.fromkeys(each[0] for each in objects) or ["http"]:
        names = [name for *kind, name in objects if kind == [protocol, "services"]]
        for name in names or [re.sub(r"[^A-Za-z0-9]+", "-", f"{service.name}-{service.project.name}")]:
            server = f"traefik.{protocol}.services.{name}.loadbalancer.server"
            if f"{server}.url".lower() not in known:
                found[server] = known.get(f"{server}.port".lower()) or usual
    return found


def _with_urls(labels: dict[str, str], ports: dict[str, str]) -> dict[str, str]:
    """TCP and UDP have no URLs, and Traefik would ignore the whole container for a server without an address."""
    own = {
        key: each
        for key, each in labels.items()
        if not key.lower().startswith(("traefik.tcp.", "traefik.udp."))
    }
    servers = [each for each in ports if each.startswith("traefik.http.")]
    for server in servers:
        key = next((key for key in own if key.lower() == f"{server}.scheme".lower()), "")
        own[f"{server}.url"] = f"{own.pop(key, 'http')}://${{alloc.ip}}:{ports[server]}"
    return own if servers or not ports else {}
