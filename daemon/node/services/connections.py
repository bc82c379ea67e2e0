"""Finds the open connections to the routed ports of an allocation, so that its stop cuts no request.

Theory: the ingress nodes close an idle connection sooner than the default shutdown delay ends. So a connection that is
still established after that delay carries a request. The kernel's table knows them all, whatever the driver is, and
whether or not a server or an ingress node can be asked.
"""

import asyncio
import os
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import NamedTuple

from daemon.node.runner.taskconfig import Placed
from daemon.node.services.registrations import inner_port, port_in_task
from plugins.driver import TaskHandle

#: the state of a socket in /proc/net/tcp.
_ESTABLISHED = "01"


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
        # a namespace belongs to a thread, so each gets one that ends with it
        thread = ThreadPoolExecutor(1, "connections")
        try:
            if await asyncio.wrap_future(thread.submit(_is_connected, listener)):
                return True
        finally:
            thread.shutdown(wait=False)
    return False


def _is_connected(listener: Listener) -> bool:
    # the namespace or the process may be gone, and the kernel may lack IPv6
    with suppress(OSError):
        if listener.namespace:
            with open(listener.namespace) as namespace:  # path: only the agent can write its directory
                os.setns(namespace.fileno(), os.CLONE_NEWNET)
        for protocol in ("tcp", "tcp6"):
            with open(f"/proc/{listener.pid or 'thread-self'}/net/{protocol}") as table:  # path: the kernel's
                for row in table:
                    _, local, _, state, _ = row.split(maxsplit=4)
                    if state == _ESTABLISHED and local.endswith(f":{listener.port:04X}"):
                        return True
    return False
