"""Reads an allocation's sockets: whether it listens, and its open connections, so that its stop cuts no request.

Theory: the ingress nodes close an idle connection sooner than the default shutdown delay ends. So a connection that is
still established after that delay carries a request. The kernel's table knows them all, whatever the driver is, and
whether or not a server or an ingress node can be asked.
"""

import asyncio
import os
import re
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import NamedTuple

from daemon.node.runner.taskconfig import Placed
from daemon.node.services.registrations import inner_port, port_in_task
from plugins.driver import TaskHandle

#: states of a socket in /proc/net/tcp.
_ESTABLISHED, _LISTENING = "01", "0A"
#: 127.0.0.0/8, the same in IPv6, and ::1. Each word has its lowest byte first.
_LOOPBACK = re.compile(r"((0{16}FFFF0000)?.{6}7F|0{24}01000000):")


class Listener(NamedTuple):
    """A port in the network `namespace`, or in that of the process `pid`, or else in that of the node."""

    port: int
    namespace: str = ""
    pid: int = 0


def routed_listeners(placed: Placed, handles: Mapping[str, TaskHandle]) -> list[Listener]:
    """Where the requests of the allocation's routes arrive. `handles`: by task. Pure."""
    if placed.network is not None:
        namespace = placed.network.namespace
        return [Listener(inner_port(placed, label), namespace) for label in placed.group.route_ports]
    labels = {label for _, _, label in placed.group.routed}
    ports = [port for port in placed.alloc.allocated_resources.shared.ports if port.label in labels]
    listeners = [Listener(port.value) for port in ports]
    for name, handle in handles.items():
        # the engine forwards a published port into the container, so that the node has no socket for it
        if handle.ip and handle.pid:
            task = placed.group.task(name)
            listeners += [Listener(port_in_task(task, port, port.label), pid=handle.pid) for port in ports]
    return listeners


async def has_connections(listeners: Collection[Listener]) -> bool:
    for listener in listeners:
        port = f":{listener.port:04X}"
        if any(address.endswith(port) for address in await _addresses(listener, _ESTABLISHED)):
            return True
    return False


async def is_listening(namespace: str, pid: int) -> bool:
    """Whether a port in that network is open to other machines. See `Listener`."""
    return not all(map(_LOOPBACK.match, await _addresses(Listener(0, namespace, pid), _LISTENING)))


async def _addresses(place: Listener, state: str) -> list[str]:
    """The local ends of the sockets in this state, as the kernel writes them."""
    # a namespace belongs to a thread, so each gets one that ends with it
    thread = ThreadPoolExecutor(1, "connections")
    try:
        return await asyncio.wrap_future(thread.submit(lambda: list(_read_addresses(place, state))))
    finally:
        thread.shutdown(wait=False)


def _read_addresses(place: Listener, wanted: str) -> Iterator[str]:
    # the namespace or the process may be gone, and the kernel may lack IPv6
    with suppress(OSError):
        if place.namespace:
            with open(place.namespace) as namespace:  # path: only the agent can write its directory
                os.setns(namespace.fileno(), os.CLONE_NEWNET)
        for protocol in ("tcp", "tcp6"):
            with open(f"/proc/{place.pid or 'thread-self'}/net/{protocol}") as table:  # path: the kernel's
                for row in table:
                    _, local, _, state, _ = row.split(maxsplit=4)
                    if state == wanted:
                        yield local
