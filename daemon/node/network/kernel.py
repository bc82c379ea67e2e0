"""Reads and changes what the kernel has in a network namespace, without a process for each one. Blocking."""

import fcntl
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

import psutil

from daemon.model.networking.addresses import CONTAINER_BRIDGES
from daemon.node.network.drift import IPV6_FORWARDING, Interface, Kernel
from daemon.node.network.plan import Bridge, routes_ipv4, routes_ipv6, uplinks
from plugins.fingerprint.files import text_of

#: that of the calling thread; /proc/self is about the first thread.
_NET = Path("/proc/thread-self/net")
_SYSCTLS = Path("/proc/sys")
#: images expect that any user may listen on low ports, and ping, because Docker allows it.
_LIKE_DOCKER = {"net.ipv4.ip_unprivileged_port_start": "0", "net.ipv4.ping_group_range": "0 2147483647"}
_ETHERNET_MTU = 1500
#: netdevice(7): the requests for an interface's flags and MTU, each with its `struct ifreq`.
_FLAGS = 0x8913, struct.Struct("16sH22x")
_MTU = 0x8921, struct.Struct("16si20x")
_IFF_UP = 1


def in_namespaces[T](jobs: Iterable[tuple[Path, Callable[[], T]]]) -> list[T]:
    """Call each function in its network namespace. Raises: OSError."""

    def call_all() -> list[T]:
        results = []
        for namespace, function in jobs:
            with namespace.open() as file:
                os.setns(file.fileno(), os.CLONE_NEWNET)
            results.append(function())
        return results

    # a thread that ends afterwards, so that no other work is done there
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(call_all).result()


def observe() -> Kernel:
    """The namespace of the calling thread. Raises: OSError."""
    interfaces = {}
    with socket.socket(type=socket.SOCK_DGRAM) as asking:
        for name, entries in psutil.net_if_addrs().items():
            # it has been removed meanwhile, or is the label of an address
            with suppress(OSError):
                interfaces[name] = Interface(
                    is_up=bool(_ask(asking, _FLAGS, name) & _IFF_UP),
                    mac=next((entry.address for entry in entries if entry.family == psutil.AF_LINK), ""),
                    addresses=frozenset(
                        _with_prefix(entry.address, entry.netmask) for entry in entries if entry.netmask
                    ),
                )
    routes = [*routes_ipv4(read_routes()), *routes_ipv6(read_routes_ipv6())]
    return Kernel(interfaces, frozenset((str(destination), device) for device, destination in routes))


def interface_names() -> set[str]:
    """Those in the namespace of the calling thread. Raises: OSError."""
    return {name for _, name in socket.if_nameindex()}


def _with_prefix(address: str, netmask: str) -> str:
    return f"{ip_address(address.partition('%')[0])}/{int(ip_address(netmask)).bit_count()}"


def _ask(asking: socket.socket, request: tuple[int, struct.Struct], device: str) -> int:
    number, layout = request
    return int(layout.unpack(fcntl.ioctl(asking, number, layout.pack(os.fsencode(device), 0)))[1])


def read_routes() -> str:
    return (_NET / "route").read_text(errors="surrogateescape")


def read_routes_ipv6() -> str:
    """Empty if the kernel has no IPv6."""
    with suppress(FileNotFoundError):
        return (_NET / "ipv6_route").read_text(errors="surrogateescape")
    return ""


def uplink_mtu() -> int:
    """The largest packet that the node can pass on whole. Larger ones would hang wherever ICMP is filtered."""
    mtus = [_ETHERNET_MTU]
    with socket.socket(type=socket.SOCK_DGRAM) as asking:
        for device in uplinks(read_routes()):
            # a route that rejects has no interface
            with suppress(OSError):
                mtus.append(_ask(asking, _MTU, device))
    return min(mtus)


def is_off(sysctl: str) -> bool:
    """`sysctl`: a file below /proc/sys."""
    return text_of(_SYSCTLS / sysctl).strip() == "0"


def switch_on(sysctl: str, bridge: Bridge) -> None:
    """Raises: OSError."""
    if not is_off(sysctl):
        return
    if sysctl == IPV6_FORWARDING:
        _keep_router_advertisements(bridge)
    (_SYSCTLS / sysctl).write_text("1")


def _keep_router_advertisements(bridge: Bridge) -> None:
    """A router ignores them by default, so the machine would lose the route that it has from them."""
    for _, name in socket.if_nameindex():
        accepts = _SYSCTLS / "net/ipv6/conf" / name / "accept_ra"
        # a container must not become the machine's router
        if name != bridge.name and not name.startswith(CONTAINER_BRIDGES) and text_of(accepts).strip() == "1":
            accepts.write_text("2")


def allow_as_docker(own_sysctls: Collection[str] = ()) -> None:
    """In the namespace of an allocation. `own_sysctls`: those that its job sets."""
    for name, value in _LIKE_DOCKER.items():
        # an agent in a container may have /proc/sys read-only
        with suppress(OSError):
            if name not in own_sysctls:
                (_SYSCTLS / name.replace(".", "/")).write_text(value)


def process_in(namespace_inode: int) -> int | None:
    """The id of a process in that network namespace."""
    for pid in psutil.pids():
        with suppress(OSError):
            if os.stat(f"/proc/{pid}/ns/net").st_ino == namespace_inode:
                return pid
    return None
