"""Server discovery: a node tries the configured addresses first, then those that it has learned from servers.

Theory: a configured name may resolve to several servers, and servers may move. So names are resolved again whenever no
address has answered. Servers list their peers in their answers to the node. These addresses come last, because the
configuration is what the operator wants; they help when all configured servers have moved.
"""

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable, Iterable, Sequence

from daemon.model.errors import InvalidInput
from daemon.model.networking.addresses import host_port, parse_ip
from daemon.rpc.address import Address, parse_address

_RESOLVE_S = 5.0


async def resolve(address: str) -> tuple[str, ...]:
    """Resolve an address to all its `IP:port`. An unknown name is returned as it is."""
    try:
        parsed = parse_address(address)
    except InvalidInput:
        return (address,)
    if parsed.transport != "tcp":
        return (address,)
    port = int(parsed.target.rpartition(":")[2])
    return tuple(host_port(ip, port) for ip in await resolve_host(parsed.host)) or (parsed.target,)


async def resolve_host(host: str) -> tuple[str, ...]:
    """The IP addresses of a host; (): the name is unknown."""
    if literal := parse_ip(host):
        return (str(literal),)
    try:
        async with asyncio.timeout(_RESOLVE_S):
            found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, TimeoutError, UnicodeError:
        return ()
    return tuple(dict.fromkeys(str(entry[4][0]) for entry in found))


async def resolve_all(addresses: Iterable[str]) -> tuple[str, ...]:
    """Resolve several addresses, without duplicates."""
    found = [each for address in addresses for each in await resolve(address)]
    return tuple(dict.fromkeys(found))


class Discovery:
    """The servers of one region. `discover` returns their addresses in the order in which to try them."""

    def __init__(
        self,
        configured: Iterable[str],
        *,
        random_: random.Random | None = None,
        resolve: Callable[[Iterable[str]], Awaitable[tuple[str, ...]]] = resolve_all,
    ) -> None:
        self._configured = tuple(configured)
        self._learned: tuple[str, ...] = ()
        self._random = random_ or random.Random()
        self._resolve = resolve

    @property
    def configured(self) -> list[Address]:
        """The configured addresses, as they are written."""
        return [parse_address(address) for address in self._configured]

    def configure(self, addresses: Iterable[str]) -> bool:
        """Use another configuration. False when it is the same."""
        before, self._configured = self._configured, tuple(addresses)
        return self._configured != before

    def learn(self, addresses: Sequence[str]) -> None:
        """Record the region's servers, as listed by a server. Only authenticated servers may be the source."""
        self._learned = tuple(filter(_is_address, addresses))

    async def discover(self) -> list[Address]:
        """All addresses. Each agent starts with another server, so that the servers share the load."""
        found: dict[Address, None] = {}
        for group in (self._configured, self._learned):
            addresses = [parse_address(address) for address in await self._resolve(group)]
            self._random.shuffle(addresses)
            found.update(dict.fromkeys(addresses))
        return list(found)


def _is_address(text: str) -> bool:
    try:
        parse_address(text)
    except InvalidInput:
        return False
    return True
