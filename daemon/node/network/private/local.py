"""What the private network needs to know about the node's allocations and addresses. Pure."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from daemon.config.keys import split
from daemon.model.networking.addresses import CONTAINER_BRIDGES, host_port, parse_ip
from daemon.model.networking.private_network import ENDPOINTS_MAX, NetworkSettings, is_endpoint

if TYPE_CHECKING:
    import asyncio

    from daemon.node.runner.taskconfig import Placed


class Runner(Protocol):
    """What the network reads of an allocation's runner."""

    placed: Placed
    done: asyncio.Event

    @property
    def alloc_id(self) -> str: ...

    @property
    def is_leaving(self) -> bool: ...


def own_endpoints(
    settings: NetworkSettings,
    main_address: str,
    configured: Sequence[str],
    interfaces: Mapping[str, Sequence[str]],
    bridge_name: str,
) -> tuple[str, ...]:
    """Where other nodes may reach the tunnel. The address of the node's ports comes first."""
    shared = (
        name
        for name in interfaces
        if name != bridge_name and not name.startswith((*CONTAINER_BRIDGES, "veth"))
    )
    others = sorted(
        (address for name in shared for address in interfaces[name]), key=lambda address: ":" in address
    )
    endpoints = []
    for host, port in map(split, (main_address, *configured, *others)):
        address = parse_ip(host)
        if address is not None and address not in settings.range:
            endpoints.append(host_port(str(address), port or settings.port))
    return tuple(dict.fromkeys(filter(is_endpoint, endpoints)))[:ENDPOINTS_MAX]


def service_ports(allocs: Iterable[Placed], main_address: str, addresses: Collection[str]) -> dict[int, str]:
    """The node's ports for routes and the mesh, each with its IPv4 address. `addresses`: all of the machine."""
    ports = {}
    for placed in allocs:
        group = placed.group
        labels = set(group.route_ports) if group.has_own_network else {label for _, _, label in group.routed}
        labels.update(
            service.connect.port_label(service.name) for service in group.services if service.connect
        )
        for port in placed.alloc.allocated_resources.shared.ports:
            address = main_address if port.host_ip in ("", "0.0.0.0", "::") else port.host_ip
            # an address that the machine has lost would lead into its local network
            if port.label in labels and address in addresses and ":" not in address:
                ports[port.value] = address
    return ports


def is_guest(placed: Placed, hosting_jobs: Collection[tuple[str, str]]) -> bool:
    """Whether a bridged allocation takes part, because other versions of its job are in the private network."""
    job, networks = placed.job, placed.group.networks
    if (job.namespace, job.owner_id) not in hosting_jobs or job.uses_private_network:
        return False
    return bool(networks) and networks[0].is_bridged
