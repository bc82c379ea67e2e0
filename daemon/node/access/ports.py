"""Decides to which addresses a forwarded connection may go. Pure.

Theory: a caller names a port, and never a host. In a network of the task's own, every port belongs to the task. In the
node's network only those do that the allocation was given.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from daemon.model.errors import InvalidInput
from daemon.model.resources import AllocatedPort

_LOOPBACK = ("127.0.0.1", "::1")
_PORT_MAX = 65535


class TaskNetwork(NamedTuple):
    """Where one running task listens."""

    #: the path of its network namespace; "": it is reached through the node's.
    namespace: str = ""
    #: its address in that namespace.
    address: str = ""
    #: it has a namespace that the agent cannot enter, so only what its engine publishes is reached.
    is_closed: bool = False
    #: label -> the port inside, for those that its engine publishes; 0: as the allocation's port says.
    published: dict[str, int] = {}


class Endpoint(NamedTuple):
    namespace: str
    host: str
    port: int


class Route(NamedTuple):
    #: to be tried in this order.
    endpoints: list[Endpoint]
    #: the number at which the program listens in every instance; 0: it varies.
    fixed_port: int


def route(
    wanted: str, ports: Sequence[AllocatedPort], networks: Sequence[TaskNetwork], of_others: Collection[int]
) -> Route:
    """`wanted`: a label or a number. `of_others`: the ports of the node's other allocations. Raises: InvalidInput."""
    labelled = next((port for port in ports if port.label == wanted), None)
    number = _number(wanted)
    if number:
        endpoints = [
            endpoint for network in networks for endpoint in _by_number(number, ports, network, of_others)
        ]
        if not endpoints:
            raise InvalidInput(
                f"port {number} is not one of the allocation's own, and only those are forwarded in the node's "
                f"network; it has {_listed(ports)}"
            )
        return Route(list(dict.fromkeys(endpoints)), number)
    if labelled is None:
        raise InvalidInput(f'no port has the label "{wanted}"; the allocation has {_listed(ports)}')
    if labelled.protocol == "udp":
        raise InvalidInput(f'port "{wanted}" is for UDP, and only TCP is forwarded')
    publishers = [network for network in networks if wanted in network.published] or networks
    endpoints = [endpoint for network in publishers for endpoint in _of_port(labelled, network, of_others)]
    listening = _listening(labelled, publishers[0])
    is_fixed = labelled.static or listening != labelled.value
    return Route(list(dict.fromkeys(endpoints)), listening if is_fixed else 0)


def _number(text: str) -> int:
    is_port = text.isascii() and text.isdecimal() and len(text) <= 5 and int(text) <= _PORT_MAX
    return int(text) if is_port else 0


def _listening(port: AllocatedPort, network: TaskNetwork) -> int:
    """The number that the program itself uses."""
    if not (network.namespace or network.is_closed):
        return port.value
    return network.published.get(port.label) or max(port.to, 0) or port.value


def _by_number(
    number: int, ports: Sequence[AllocatedPort], network: TaskNetwork, of_others: Collection[int]
) -> list[Endpoint]:
    if network.namespace:
        return _inside(network, number)
    own = [port for port in ports if port.protocol != "udp" and number == _listening(port, network)]
    return [endpoint for port in own for endpoint in _of_port(port, network, of_others)]


def _of_port(port: AllocatedPort, network: TaskNetwork, of_others: Collection[int]) -> list[Endpoint]:
    if network.namespace:
        return _inside(network, _listening(port, network))
    hosts = [port.host_ip] if port.host_ip else []
    if not hosts or not (network.is_closed or port.value in of_others):
        hosts += _LOOPBACK
    return [Endpoint("", host, port.value) for host in hosts]


def _inside(network: TaskNetwork, number: int) -> list[Endpoint]:
    return [Endpoint(network.namespace, host, number) for host in (*_LOOPBACK, network.address) if host]


def _listed(ports: Sequence[AllocatedPort]) -> str:
    names = [f"{port.label} ({port.to if port.to > 0 else port.value})" for port in ports]
    return ", ".join(names) or "no labelled ports"
