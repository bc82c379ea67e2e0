"""Which addresses belong to the node and its containers. Consul's ports answer no others."""

import ipaddress
import re
import socket
import time
from collections.abc import Iterator

import msgspec
import psutil

#: the bridges of the networks that users create with Docker and podman.
_ENGINE_BRIDGE = re.compile(r"br-[0-9a-f]{12}|(cni-)?podman\d+")
#: how long the machine's addresses are remembered: for a client that is among them, and for one that is not.
_KNOWN_S, _UNKNOWN_S = 30.0, 0.1


class Containers(msgspec.Struct, frozen=True):
    """What the node knows of the networks of its containers."""

    #: its own addresses on bridges that only containers use.
    gateways: frozenset[str] = frozenset()
    #: of the node's own bridge, which exists only while an allocation uses it; "": there is none.
    subnet: str = ""
    #: of allocations in CNI networks, which other machines may share.
    addresses: frozenset[str] = frozenset()


class Clients:
    """The set of allowed addresses; use it with `in`."""

    def __init__(self) -> None:
        self.containers = Containers()
        self._networks: list[ipaddress.IPv4Network] = []
        self._read_s = -_KNOWN_S
        self._read_for = self.containers

    def __contains__(self, client: object) -> bool:
        assert isinstance(client, ipaddress.IPv4Address)
        if client.is_loopback or str(client) in self.containers.addresses:
            return True
        is_known = any(client in each for each in self._networks)
        is_old = time.monotonic() - self._read_s > (_KNOWN_S if is_known else _UNKNOWN_S)
        if not is_old and self._read_for is self.containers:
            return is_known
        self._read_s, self._read_for = time.monotonic(), self.containers
        self._networks = list(self._of_machine())
        return any(client in each for each in self._networks)

    def _of_machine(self) -> Iterator[ipaddress.IPv4Network]:
        if self.containers.subnet:
            yield ipaddress.IPv4Network(self.containers.subnet, strict=False)
        for name, addresses in psutil.net_if_addrs().items():
            for each in addresses:
                if each.family == socket.AF_INET:
                    is_bridge = each.address in self.containers.gateways or _ENGINE_BRIDGE.fullmatch(name)
                    mask = each.netmask if is_bridge and each.netmask else 32
                    yield ipaddress.IPv4Network((each.address, mask), strict=False)
