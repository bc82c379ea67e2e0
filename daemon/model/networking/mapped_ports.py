"""Which ports of a group are mapped, and whom they respond to. Pure.

Theory: a mapping passes the machine's firewall, so encamp has to decide who gets through. A port that is `private`
drops the packets of strangers: of public addresses that no node of the cluster has. The mark is part of the job's
version, so whatever repeats a version keeps its ports as they were.

Not here: the packet rules (daemon/node/network/strangers.py).
"""

from collections.abc import Callable

from msgspec.structs import replace

from daemon.model.job import Job, TaskGroup
from daemon.model.resources import Network, Port


def published_labels(group: TaskGroup) -> set[str]:
    """The ports that a container engine maps."""
    labels: set[str] = set()
    for task in group.tasks:
        if group.engine_network(task) in ("", "host"):
            continue
        for key in ("ports", "port_map"):
            labels.update(_labels(task.config.get(key)))
    return labels


def _labels(value: object) -> list[str]:
    """Those in a list or a map of a task's `config`, where a block is a list of maps."""
    if isinstance(value, dict | list | tuple):
        return [label for item in value for label in _labels(item)]
    return [value] if isinstance(value, str) else []


def mapped_ports(group: TaskGroup) -> list[Port]:
    """Without those of routes and the mesh, whose clients need a certificate."""
    ports = [port for network in group.networks for port in (*network.reserved_ports, *network.dynamic_ports)]
    if not group.has_own_network:
        published = published_labels(group) if ports else set()
        return [port for port in ports if port.label in published]
    proxied = {*group.route_ports, *(connect.port_label(name) for name, connect in group.connects)}
    return [port for port in ports if port.label not in proxied]


def is_undecided(port: Port) -> bool:
    """Whether its author has said neither at which address it responds, nor to whom."""
    has_address = (
        port.loopback or port.all_addresses or port.address or port.host_network not in ("", "default")
    )
    return not (has_address or port.public or port.private)


def with_undecided_ports(job: Job, decide: Callable[[Port], Port]) -> Job:
    """The job in which `decide` has changed each mapped port that is undecided."""
    groups = []
    for group in job.task_groups:
        if undecided := set(filter(is_undecided, mapped_ports(group))):
            networks = tuple(_decided(network, undecided, decide) for network in group.networks)
            group = replace(group, networks=networks)
        groups.append(group)
    return replace(job, task_groups=tuple(groups))


def _decided(network: Network, undecided: set[Port], decide: Callable[[Port], Port]) -> Network:
    def changed(ports: tuple[Port, ...]) -> tuple[Port, ...]:
        return tuple(decide(port) if port in undecided else port for port in ports)

    return replace(
        network, reserved_ports=changed(network.reserved_ports), dynamic_ports=changed(network.dynamic_ports)
    )
