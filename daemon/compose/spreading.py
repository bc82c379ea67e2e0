"""Finds what would not work in a project whose services run on several nodes. Pure."""

from daemon.compose import deploy, traefik
from daemon.compose.service import Service
from daemon.compose.storage import Storage


def check_host_paths(members: list[Service], storages: list[Storage]) -> None:
    """On another node, a service would find an empty folder at a host path. `members`: those of one group."""
    project = members[0].project
    if project.settings.get("node") or any(map(deploy.names_node, members)):
        return
    if any(storage.plan.place.volume in storage.volumes for storage in storages):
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
