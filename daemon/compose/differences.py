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

#: the path of a mapping, in which `*` is any entry; its keys that have no effect; and what to do instead.
_NO_EFFECT = (
    ("services.*", IGNORED, ""),
    (
        "services.*.deploy.placement",
        "preferences max_replicas_per_node",
        "convert the file, and use a spread block",
    ),
    ("services.*.deploy.resources.limits", "devices", "move it to reservations"),
    ("services.*.deploy.resources.reservations", "pids", "move it to limits"),
    ("services.*.deploy.resources.reservations.devices.*", "device_ids options", ""),
    ("services.*.gpus.*", "device_ids options", ""),
    ("services.*.networks.*", "priority gw_priority driver_opts interface_name", ""),
    ("services.*.volumes.*", "image", ""),
    ("services.*.volumes.*.bind", "recursive", ""),
    ("services.*.build", IGNORED_IN_BUILD, "build the image yourself"),
    ("networks.*", "driver driver_opts ipam enable_ipv4 enable_ipv6", ""),
    ("secrets.*", "driver driver_opts template_driver", ""),
    ("configs.*", "driver driver_opts template_driver", ""),
)
#: two keys for one setting. The second one counts.
_TWINS = (
    ("scale", "deploy.replicas"),
    ("cpus", "deploy.resources.limits.cpus"),
    ("mem_limit", "deploy.resources.limits.memory"),
    ("mem_reservation", "deploy.resources.reservations.memory"),
    ("deploy.resources.limits.pids", "pids_limit"),
)
#: it does not know the label `loadbalancer.server.url`.
_OLD_TRAEFIK = re.compile(r"(.*/)?traefik:v?([12]|3\.[0-3])\b.*")
#: values that ask for what happens anyway.
_NEUTRAL = {"driver": ("bridge", "overlay"), "enable_ipv4": (True,), "enable_ipv6": (False,)}


def of_project(project: Project) -> Iterator[Diagnostic]:
    """Warnings about keys without effect."""
    for path, keys, advice in _NO_EFFECT:
        named = [word for word in path.split(".")[2:] if word != "*"]
        for mapping in _mappings(project.whole, path.split(".")):
            for key in keys.split():
                if key in mapping.data and mapping.data[key].data not in _NEUTRAL.get(key, ()):
                    message = f"{'.'.join([*named, key])} has no effect"
                    yield warning(message, _place(mapping, key), suggestion=advice or "remove it")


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


def _names_nomad_provider(project: Project) -> bool:
    """In the options or the variables of a Traefik."""
    settings = (each.plain() for each in project.section("services").values())
    texts = (str(each.get(key)) for each in settings for key in ("command", "environment"))
    return any("providers.nomad" in text.lower().replace("_", ".") for text in texts)


def check_service(service: Service) -> None:
    """Add the warnings about keys that have another effect."""
    if service.get("domainname") and not service.get("hostname"):
        service.warn("domainname", "domainname has no effect without hostname", "set hostname")
    for first, second in _TWINS:
        if len({service.get(first), service.get(second)} - {None}) > 1:
            message = f"Compose refuses different values in {first} and {second}; encamp takes the latter"
            service.warn(first, message, "remove one of them")
    if service.get("container_name") and service.replicas > 1:
        service.warn("container_name", "Compose refuses container_name with several replicas", "remove it")
    for mount in service.listed("volumes"):
        plain = mount.plain()
        if plain.get("bind", {}).get("selinux") and plain.get("source", "").startswith(("/", "~")):
            advice = "remove it; with SELinux, set volumes.selinuxlabel in the agent's docker plugin"
            service.warn(mount, "the option for selinux has no effect on a host path", advice)
    has_routers = any(key.lower().startswith(("traefik.tcp.", "traefik.udp.")) for key in labels_of(service))
    if has_routers and not _names_nomad_provider(service.project):
        service.warn(
            "labels",
            "only Traefik's Nomad provider gets TCP and UDP routers, not its Docker provider",
            "use that provider, or remove these labels",
        )
    has_socket = any(each.get("source", "").endswith("docker.sock") for each in service.get("volumes", []))
    if has_socket and _OLD_TRAEFIK.fullmatch(service.get("image", "")):
        message = "the Docker provider of this Traefik cannot find the addresses of the containers"
        service.warn("image", message, "use Traefik 3.4 or newer, or its Nomad provider")


def on_arrival(services: list[Service]) -> None:
    """Add the messages for a project's first deployment, which chooses its node."""

    def warn(concerned: Iterable[Service], key: str, message: str, advice: str) -> None:
        found = list(concerned)
        # before the first deployment, only a cluster of one node has such a node
        if found and not found[0].cluster.running_nodes():
            found[0].warn(key, f"{', '.join(each.name for each in found)}: {message}", advice)

    def is_shared(service: Service) -> bool:
        networks = service.project.section("networks")
        return any(
            networks[each].plain().get("external")
            for each in networks.keys() & (service.get("networks") or ["default"])
        )

    for service in services:
        _check_network_drivers(service)
    project = services[0].project
    if project.is_spread or project.settings.get("node"):
        return
    warn(
        filter(is_shared, services),
        "networks",
        "an external network connects only projects on the same node, and the cluster has several",
        "set the same `x-encamp: {node: NAME}` in these projects",
    )
    has_traefik = any("traefik" in each.get("image", "") for each in services)
    warn(
        (
            each
            for each in services
            if is_routed(each) and not (has_traefik or each.get("ports") or is_shared(each))
        ),
        "labels",
        "Traefik reaches this service only from the same node, and the cluster has several",
        "name Traefik's node with `x-encamp: {node: NAME}`, or publish the port with `ports`",
    )


def _check_network_drivers(service: Service) -> None:
    networks = service.project.section("networks")
    for name in sorted(networks.keys() & (service.get("networks") or ["default"])):
        if (driver := networks[name].plain().get("driver")) in ("macvlan", "ipvlan"):
            advice = "use `network_mode: host`; or convert the file, and use a CNI network (`encamp help networks`)"
            service.error(
                "networks", f'the network "{name}" has the driver {driver}, which is not supported', advice
            )
