"""Makes and removes the namespaces of allocations and their links to the bridge, for many at once. Blocking.

Each function raises NetworkProblem or OSError, and may then be called again.
"""

import os
import socket
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from daemon.node.network import kernel, programs
from daemon.node.network.plan import (
    INSIDE,
    Bridge,
    Lease,
    TaskSettings,
    announcement,
    cable,
    inherited_address,
    inside_links,
    namespace_name,
    plug,
    port_names,
    quiet,
    unplug,
)
from daemon.node.network.programs import NAMESPACES, has_link
from daemon.node.network.rules import resolver_rules


def namespace_of(lease: Lease) -> Path:
    """Where the namespace of an allocation is mounted."""
    return NAMESPACES / namespace_name(lease.bridge, lease.alloc_id)


def is_namespace(path: Path) -> bool:
    """Whether a namespace is mounted there."""
    with suppress(FileNotFoundError):
        return path.stat().st_dev == os.stat("/proc/self/ns/net").st_dev
    return False


def keep_name(lease: Lease) -> bool:
    """Whether the allocation's namespace is mounted. If `ip netns delete` has taken its name, it gets it back."""
    namespace = namespace_of(lease)
    if is_namespace(namespace):
        return True
    # the kernel removes the port with the namespace. So as long as the port exists, no other has that inode
    pid = kernel.process_in(lease.namespace_inode) if has_link(lease.port) else None
    if pid is None:
        return False
    namespace.unlink(missing_ok=True)
    programs.ip([f"netns attach {namespace.name} {pid}"])
    return True


def is_connected(lease: Lease) -> bool:
    """Whether the allocation has its namespace and its link."""
    return keep_name(lease) and has_link(lease.port)


def hairpins(bridge: Bridge) -> dict[str, bool]:
    """The interfaces in the bridge, and whether they are in hairpin mode."""
    return {
        link["ifname"]: link.get("linkinfo", {}).get("info_slave_data", {}).get("hairpin", True)
        for link in programs.links("master", bridge.name)
    }


def connect(bridge: Bridge, leases: Collection[Lease], settings: Mapping[str, TaskSettings]) -> None:
    """Make the namespaces that do not exist, and connect all of them anew with the bridge."""
    if not leases:
        return
    has_ipv6 = Path("/proc/sys/net/ipv6").exists()
    mtu = kernel.uplink_mtu()
    _remove(bridge, [name for lease in leases for name in port_names(lease.alloc_id)])
    lines = []
    for lease in leases:
        namespace = namespace_of(lease)
        if not is_namespace(namespace):
            # a crash, or a reboot where /run is on a disk, leaves a file that is no namespace
            namespace.unlink(missing_ok=True)
            lines.append(f"netns add {namespace.name}")
        lines.append(cable(lease, mtu))
        if has_ipv6:
            lines.append(quiet(lease.port))
        lines += plug(bridge, lease.port)
    programs.ip(lines)
    first = [quiet(INSIDE)] if has_ipv6 and not bridge.subnet_ipv6 else []
    for lease in leases:
        inside = [*first, *inside_links(bridge, lease.address)]
        inside += [inherited_address("replace", address) for address in lease.inherited]
        programs.ip(inside, namespace=namespace_name(bridge, lease.alloc_id))
    kernel.in_namespaces(
        (namespace_of(lease), partial(_imitate_docker, lease, settings[lease.alloc_id])) for lease in leases
    )


def _imitate_docker(lease: Lease, settings: TaskSettings) -> None:
    """In the allocation's namespace. A task with NET_ADMIN owns the rules there, and may flush them."""
    kernel.allow_as_docker(settings.sysctls)
    if lease.membership.name:
        _announce(lease)
    if lease.membership.name and not settings.has_net_admin:
        programs.nft(resolver_rules(lease.bridge))
        # an agent in a container may have /proc/sys read-only
        with suppress(OSError):
            kernel.switch_on(f"net/ipv4/conf/{INSIDE}/route_localnet", lease.bridge)


def _announce(lease: Lease) -> None:
    """In the allocation's namespace. Without this, neighbours find an address that has moved only after a while."""
    with suppress(OSError), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as link:
        for address in (lease.address, *lease.inherited):
            link.sendto(announcement(lease, address), (INSIDE, 0))


def add_inherited(lease: Lease) -> None:
    """Let an allocation respond at the addresses that it has inherited. One without a link gets them with it."""
    if is_connected(lease):
        lines = [inherited_address("replace", address) for address in lease.inherited]
        programs.ip(lines, namespace=namespace_name(lease.bridge, lease.alloc_id))
        kernel.in_namespaces([(namespace_of(lease), partial(_announce, lease))])


def remove_inherited(lease: Lease, address: str) -> None:
    if is_connected(lease):
        # `delete` fails for an address that is not there
        lines = [inherited_address(verb, address) for verb in ("replace", "delete")]
        programs.ip(lines, namespace=namespace_name(lease.bridge, lease.alloc_id))


def disconnect(bridge: Bridge, leases: Collection[Lease]) -> None:
    """Remove the links and the namespaces of these allocations, as far as they exist."""
    namespaces = [namespace_of(lease) for lease in leases]
    _remove(bridge, [name for lease in leases for name in port_names(lease.alloc_id)], namespaces)
    for namespace in namespaces:
        namespace.unlink(missing_ok=True)


def remove_bridge(bridge: Bridge) -> None:
    """Remove the bridge, if it exists, with everything that is still plugged in."""
    name = bridge.name
    if not has_link(name):
        return
    ports = {str(link["ifname"]) for link in programs.links("master", name)}
    lines = [
        f"netns delete {each.name}"
        for each in NAMESPACES.glob(f"{name}-*")
        if ports.intersection(port_names(each.name.removeprefix(f"{name}-")))
    ]
    _remove(bridge, sorted(ports))
    programs.ip([*lines, f"link delete dev {name}"])


def _remove(bridge: Bridge, ports: Iterable[str], namespaces: Collection[Path] = ()) -> None:
    """Remove these interfaces and namespaces, as far as they exist."""
    while True:
        ports = list(filter(has_link, ports))
        deletions = [f"netns delete {each.name}" for each in namespaces if is_namespace(each)]
        try:
            programs.ip([*unplug(bridge, ports), *deletions])
            return
        except programs.NetworkProblem:
            # the kernel removes the interface of a deleted namespace in the background, which may be just now
            if all(map(has_link, ports)):
                raise
