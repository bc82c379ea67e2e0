"""Warns where the job will not do what the project does under `docker compose up`. Pure.

Not here: keys that are refused, and warnings that arise while one entry is converted.
"""

import re
from collections.abc import Iterable, Iterator

from daemon.compose.keys import IGNORED, IGNORED_IN_BUILD
from daemon.compose.project import Project
from daemon.compose.service import Service
from daemon.compose.traefik import is_routed, labels_of
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, warning
from daemon.jobspec.source import Range
from daemon.model.base import NS_PER_S
from daemon.model.job import KILL_TIMEOUT_MAX_S

#: the path of a mapping, in which `*` is any entry; its keys that have no effect; and what to do instead.
_NO_EFFECT = (
    ("services.*", IGNORED, ""),
    ("services.*.deploy", "endpoint_mode rollback_config", ""),
    (
        "services.*.deploy.placement",
        "preferences max_replicas_per_node",
        "convert the file, and use a spread block",
    ),
    ("services.*.deploy.update_config", "max_failure_ratio", ""),
    ("services.*.deploy.restart_policy", "window", ""),
    ("services.*.deploy.resources.limits", "devices", "move it to reservations"),
    ("services.*.deploy.resources.reservations", "pids", "move it to limits"),
    ("services.*.deploy.resources.reservations.devices.*", "device_ids options", ""),
    ("services.*.gpus.*", "device_ids options", ""),
    ("services.*.networks.*", "priority gw_priority driver_opts interface_name", ""),
    ("services.*.volumes.*", "image", ""),
    (
        "services.*.volumes.*.bind",
        "selinux",
        "for a host path, set volumes.selinuxlabel in the agent's docker plugin",
    ),
    ("services.*.volumes.*.bind", "recursive", ""),
    ("services.*.build", IGNORED_IN_BUILD, "build the image yourself"),
    ("services.*.volumes.*.volume", "labels", ""),
    ("volumes.*", "labels", ""),
    ("networks.*", "driver driver_opts labels ipam attachable enable_ipv4 enable_ipv6", ""),
    ("secrets.*", "driver driver_opts labels template_driver", ""),
    ("configs.*", "name driver driver_opts labels template_driver", ""),
)
#: it does not know the label `loadbalancer.server.url`.
_OLD_TRAEFIK = re.compile(r"(.*/)?traefik:v?([12]|3\.[0-3])\b.*")
#: values that ask for what happens anyway.
_NEUTRAL = {
    "restart": False,
    "create_host_path": True,
    "driver": "bridge",
    "enable_ipv4": True,
    "enable_ipv6": False,
}


def of_project(project: Project) -> Iterator[Diagnostic]:
    """Warnings about keys without effect."""
    for path, keys, advice in _NO_EFFECT:
        named = [word for word in path.split(".")[2:] if word != "*"]
        for mapping in _mappings(project.whole, path.split(".")):
            for key in keys.split():
                if key in mapping.data and mapping.data[key].data != _NEUTRAL.get(key):
                    message = f"{'.'.join([*named, key])} has no effect"
                    yield warning(message, _place(mapping, key), suggestion=advice)


def _place(mapping: Value, key: str) -> Range:
    place: Range = (mapping.keys or {}).get(key, mapping.range)
    return place


def _mappings(value: Value, path: list[str]) -> Iterator[Value]:
    if isinstance(value.data, dict) and not path:
        yield value
    elif isinstance(value.data, dict | list) and path:
        for name, inner in value.data.items() if isinstance(value.data, dict) else enumerate(value.data):
            if path[0] in ("*", name):
                yield from _mappings(inner, path[1:])


def check_service(service: Service) -> None:
    """Add the warnings about keys that have another effect."""
    if service.get("domainname") and not service.get("hostname"):
        service.warn("domainname", "domainname has no effect without hostname")
    if (
        service.get("healthcheck.start_interval")
        and service.get("healthcheck.test")
        and not service.get("healthcheck.start_period")
    ):
        service.warn("healthcheck.start_interval", "start_interval has no effect without start_period")
    if any(key.lower().startswith(("traefik.tcp.", "traefik.udp.")) for key in labels_of(service)):
        service.warn(
            "labels", "only Traefik's Nomad provider gets TCP and UDP routers, not its Docker provider"
        )
    has_socket = any(each.get("source", "").endswith("docker.sock") for each in service.get("volumes", []))
    if has_socket and _OLD_TRAEFIK.fullmatch(service.get("image", "")):
        message = "the Docker provider of this Traefik cannot find the addresses of the containers"
        service.warn("image", message, "use Traefik 3.4 or newer, or its Nomad provider")


def on_arrival(services: list[Service], without_policy: list[Service]) -> None:
    """Add the warnings for a project's first deployment. The file is not wrong, so updates do not repeat them."""

    def warn(concerned: Iterable[Service], key: str, message: str, advice: str) -> None:
        if found := list(concerned):
            found[0].warn(key, f"{', '.join(each.name for each in found)}: {message}", advice)

    def is_shared(service: Service) -> bool:
        networks = service.project.section("networks")
        return any(
            networks[each].plain().get("external")
            for each in networks.keys() & (service.get("networks") or ["default"])
        )

    warn(
        without_policy,
        "restart",
        "without `restart`, encamp restarts a service, even after the exit code 0",
        'if it is meant to end, set `restart: "no"`',
    )
    warn(
        (each for each in services if each.get("container_name")),
        "container_name",
        "container_name is only a host name, which the command `docker` does not know",
        "use `encamp alloc exec -job PROJECT -group SERVICE`",
    )
    for service in services:
        _check_network_drivers(service)
    warn(
        filter(is_shared, services),
        "networks",
        "an external network connects only to encamp's projects in this namespace and on this node",
        "with several nodes, set the same `x-encamp: {node: NAME}` in these projects",
    )
    warn(
        (each for each in services if is_routed(each) and not each.get("ports")),
        "labels",
        "Traefik must run on this node, in the host's network or in one that it shares with the service",
        "for a Traefik on another node, publish the port with `ports`",
    )
    warn(
        (each for each in services if each.get("stop_grace_period", 0) > KILL_TIMEOUT_MAX_S * NS_PER_S),
        "stop_grace_period",
        "stop_grace_period is cut short in a restricted namespace, and on a node that sets a lower max_kill_timeout",
        "",
    )


def _check_network_drivers(service: Service) -> None:
    networks = service.project.section("networks")
    for name in sorted(networks.keys() & (service.get("networks") or ["default"])):
        if (driver := networks[name].plain().get("driver")) in ("macvlan", "ipvlan"):
            advice = "use `network_mode: host`; or convert the file, and use a CNI network (`encamp help networks`)"
            service.error(
                "networks", f'the network "{name}" has the driver {driver}, which is not supported', advice
            )
