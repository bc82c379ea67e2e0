"""Finds what would not work in a project whose services run on several nodes. Pure."""

from daemon.compose import deploy, traefik
from daemon.compose.lifetime import is_once
from daemon.compose.service import Service
from daemon.compose.storage import Storage
from daemon.model.editions import RELEASES_EDITION


def warn_of_unlisted_ports(services: list[Service]) -> None:
    """At the addresses of nodes, a service is reached only through the ports that it lists."""
    needed = {name for service in services for name in service.get("depends_on", {})}
    needed |= {link.partition(":")[0] for service in services for link in service.get("links", [])}
    for service in services:
        is_bridged = service.get("network_mode", "bridge") in ("bridge", "default")
        lists_ports = service.get("ports") or service.get("expose")
        if service.name in needed and is_bridged and not (lists_ports or is_once(service, services)):
            service.warn(
                "expose",
                f'with spread, the services that depend on "{service.name}" cannot reach it: it lists no port',
                f"list its port in `expose`; or set `x-encamp: {{edition: {RELEASES_EDITION}}}` at the top level, "
                "which connects the services by the private network and publishes nothing",
            )


def check_host_paths(members: list[Service], storages: list[Storage]) -> None:
    """On another node, a service would find an empty folder at a host path. `members`: those of one group."""
    project = members[0].project
    if project.whole.plain()["x-encamp"].get("node") or any(map(deploy.names_node, members)):
        return
    if any(storage.needs.place.volume in storage.volumes for storage in storages):
        return
    for storage in storages:
        service = storage.service
        if storage.data_paths and not service.get("x-encamp.stateless"):
            service.error(
                "volumes",
                f'with spread, "{service.name}" must name the node that has {storage.data_paths[0]}',
                'give it `deploy: {placement: {constraints: ["node.hostname == NAME"]}}`; or '
                "`x-encamp: {stateless: true}`, if the path is the same on all nodes",
            )


def warn_of_docker_provider(service: Service, services: list[Service]) -> None:
    """A proxy that reads the labels of containers asks the engine of its own node."""
    sources = (str(mount.get("source")) for mount in service.get("volumes", []))
    has_engine = any(source.endswith(("/docker.sock", "/podman.sock")) for source in sources)
    if has_engine and any(traefik.is_routed(other) for other in services if other is not service):
        service.warn(
            "volumes",
            f'with spread, "{service.name}" sees only the containers of its own node through this socket',
            "use Traefik's Nomad provider, or `x-encamp: {route: HOST}`",
        )
