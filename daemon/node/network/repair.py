"""Restores the links, addresses, routes and sysctls of the bridge and its allocations. Blocking."""

from collections.abc import Collection, Iterator, Mapping
from functools import partial

from daemon.node.network import drift, kernel, links, programs
from daemon.node.network.drift import Drift, Kernel
from daemon.node.network.plan import Bridge, Lease, TaskSettings, namespace_name
from daemon.node.network.programs import NetworkProblem, has_link


def repair_links(
    bridge: Bridge, leases: Mapping[str, Lease], attached: Mapping[str, TaskSettings]
) -> dict[Drift, str]:
    """Returns each difference with the error of its repair, or "". Raises: NetworkProblem, OSError.

    `attached`: the allocations that this agent has connected. After a reboot, the others have no network yet.
    """
    errors = {}
    for difference in dict.fromkeys(_differences(bridge, leases, attached)):
        try:
            _repair(bridge, difference, leases, attached)
            errors[difference] = ""
        except (NetworkProblem, OSError) as error:
            errors[difference] = str(error)
    return errors


def _differences(
    bridge: Bridge, leases: Mapping[str, Lease], attached: Mapping[str, TaskSettings]
) -> Iterator[Drift]:
    node = kernel.observe()
    yield from drift.of_bridge(bridge, node)
    yield from drift.of_sysctls(list(filter(kernel.is_off, drift.wanted_sysctls(bridge))))
    hairpins = links.hairpins(bridge)
    for lease in leases.values():
        if lease.alloc_id in attached or has_link(lease.port):
            yield from drift.of_port(lease, node, hairpins)
    for lease, inside in _visit([leases[alloc_id] for alloc_id in attached], attached):
        yield from drift.of_inside(lease, inside)


def _visit(leases: Collection[Lease], attached: Mapping[str, TaskSettings]) -> Iterator[tuple[Lease, Kernel]]:
    """Observe each namespace, and set the sysctls that it may lack.

    A task with NET_ADMIN owns what is inside: a VPN client removes the default route so that nothing bypasses it.
    """

    def visit(settings: TaskSettings) -> Kernel:
        kernel.allow_as_docker(settings.sysctls)
        return kernel.observe()

    named = [lease for lease in leases if links.keep_name(lease)]
    ours = [lease for lease in named if has_link(lease.port) and not attached[lease.alloc_id].has_net_admin]
    visits = [(links.namespace_of(lease), partial(visit, attached[lease.alloc_id])) for lease in ours]
    return zip(ours, kernel.in_namespaces(visits), strict=True)


def _repair(
    bridge: Bridge, difference: Drift, leases: Mapping[str, Lease], attached: Mapping[str, TaskSettings]
) -> None:
    alloc_id = difference.alloc_id
    if difference.sysctl:
        kernel.switch_on(difference.sysctl, bridge)
    elif difference.needs_new_link:
        # a new namespace would be empty, while the tasks stay in the old one
        if not links.is_namespace(links.namespace_of(leases[alloc_id])):
            raise NetworkProblem("its network namespace was deleted too")
        links.connect(bridge, [leases[alloc_id]], attached)
    else:
        namespace = namespace_name(bridge, alloc_id) if difference.is_inside else ""
        programs.ip(difference.commands, namespace=namespace)
