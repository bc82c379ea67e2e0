"""Makes and removes the namespaces of allocations and their links to the bridge, for many at once. Blocking.

Each function raises NetworkProblem or OSError, and may then be called again.
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from collections.abc import Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from daemon.node.network import programs
from daemon.node.network.plan import (
    INSIDE,
    Bridge,
    Lease,
    cable,
    inside_links,
    namespace_name,
    plug,
    port_name,
    quiet,
    unplug,
    uplinks,
)
from daemon.node.network.programs import NAMESPACES, has_link
from plugins import syscalls

_ETHERNET_MTU = 1500
#: netdevice(7): the request for an interface's MTU, and its `struct ifreq`.
_SIOCGIFMTU = 0x8921
_IFREQ = struct.Struct("16si20x")


def namespace_of(bridge: Bridge, alloc_id: str) -> Path:
    """Where the namespace of an allocation is mounted."""
    return NAMESPACES / namespace_name(bridge, alloc_id)


def is_namespace(path: Path) -> bool:
    """Whether a namespace is mounted there."""
    with suppress(FileNotFoundError):
        return path.stat().st_dev == os.stat("/proc/self/ns/net").st_dev
    return False


def is_connected(bridge: Bridge, alloc_id: str) -> bool:
    """Whether the allocation has its namespace and its link."""
    return is_namespace(namespace_of(bridge, alloc_id)) and has_link(port_name(alloc_id))


def connect(bridge: Bridge, leases: Collection[Lease]) -> None:
    """Make the namespaces that do not exist, and connect all of them anew with the bridge."""
    has_ipv6 = Path("/proc/sys/net/ipv6").exists()
    mtu = _mtu()
    _remove(bridge, [port_name(lease.alloc_id) for lease in leases])
    lines = []
    for lease in leases:
        namespace = namespace_of(bridge, lease.alloc_id)
        if not is_namespace(namespace):
            # a crash, or a reboot where /run is on a disk, leaves a file that is no namespace
            namespace.unlink(missing_ok=True)
            lines.append(f"netns add {namespace.name}")
        lines.append(cable(bridge, lease.alloc_id, mtu))
        if has_ipv6:
            lines.append(quiet(port_name(lease.alloc_id)))
        lines += plug(bridge, lease.alloc_id)
    programs.ip(lines)
    first = [quiet(INSIDE)] if has_ipv6 and not bridge.subnet_ipv6 else []
    for lease in leases:
        inside = [*first, *inside_links(bridge, lease.address)]
        programs.ip(inside, namespace=namespace_name(bridge, lease.alloc_id))
        if lease.membership.name:
            # in a thread that ends afterwards, because it enters the namespace
            with ThreadPoolExecutor(1) as thread:
                thread.submit(_allow_as_docker, namespace_of(bridge, lease.alloc_id)).result()


def _allow_as_docker(namespace: Path) -> None:
    """Images expect that any user may listen on low ports, and ping. A container may have /proc/sys read-only."""
    with namespace.open() as file:
        syscalls.setns(file.fileno(), syscalls.CLONE_NEWNET)
    for name, value in (("ip_unprivileged_port_start", "0"), ("ping_group_range", "0 2147483647")):
        with suppress(OSError):
            Path("/proc/sys/net/ipv4", name).write_text(value)


def _mtu() -> int:
    """The largest packet that the node can pass on whole. Larger ones would hang wherever ICMP is filtered."""
    found = [_ETHERNET_MTU]
    with socket.socket(type=socket.SOCK_DGRAM) as asking:
        for device in uplinks(Path("/proc/thread-self/net/route").read_text()):
            # a route that rejects has no interface
            with suppress(OSError):
                found.append(
                    _IFREQ.unpack(fcntl.ioctl(asking, _SIOCGIFMTU, _IFREQ.pack(device.encode(), 0)))[1]
                )
    return min(found)


def disconnect(bridge: Bridge, alloc_ids: Collection[str]) -> None:
    """Remove the links and the namespaces of these allocations, as far as they exist."""
    namespaces = [namespace_of(bridge, each) for each in alloc_ids]
    _remove(bridge, map(port_name, alloc_ids), namespaces)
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
        if port_name(each.name.removeprefix(f"{name}-")) in ports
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
