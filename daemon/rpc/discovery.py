"""Where a node looks for servers: at the configured addresses, then at those that it has heard of.

Theory: a configured name may stand for several servers, and servers may move. So names are looked up again each time
that no address has answered. The servers name each other in their answers to the node. Their addresses come last,
because the configuration is what the operator wants. They help when all configured servers have moved.
"""

from __future__ import annotations

import asyncio
import ipaddress
import random
import socket
from collections.abc import Awaitable, Callable, Iterable, Sequence

from daemon.model.errors import InvalidInput
from daemon.rpc.address import Address, host_port, parse_address

_RESOLVE_S = 5.0


async def resolve(address: str) -> tuple[str, ...]:
    """All `IP:port` that an address stands for. A name that nobody knows is returned as it is."""
    try:
        parsed = parse_address(address)
    except InvalidInput:
        return (address,)
    if parsed.transport != "tcp":
        return (address,)
    port = int(parsed.target.rpartition(":")[2])
    try:
        return (host_port(str(ipaddress.ip_address(parsed.host)), port),)
    except ValueError:
        pass
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(_RESOLVE_S):
            found = await loop.getaddrinfo(parsed.host, port, type=socket.SOCK_STREAM)
    except (OSError, TimeoutError, UnicodeError):
        return (parsed.target,)
    return tuple(dict.fromkeys(host_port(str(entry[4][0]), port) for entry in found))


async def resolve_all(addresses: Iterable[str]) -> tuple[str, ...]:
    """The same for several addresses, without duplicates."""
    found = [each for address in addresses for each in await resolve(address)]
    return tuple(dict.fromkeys(found))


class Discovery:
    """The servers of one region. `look` returns their addresses in the order in which to try them."""

    def __init__(
        self,
        configured: Iterable[str],
        *,
        random_: random.Random | None = None,
        resolve: Callable[[Iterable[str]], Awaitable[tuple[str, ...]]] = resolve_all,
    ) -> None:
        self._configured = tuple(configured)
        self._heard: tuple[str, ...] = ()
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

    def hear(self, addresses: Sequence[str]) -> None:
        """A server has named the servers of the region. Only servers that have proved their key may be believed."""
        self._heard = tuple(filter(_is_address, addresses))

    async def look(self) -> list[Address]:
        """All addresses. Each agent starts with another server, so that the servers share the load."""
        found: dict[Address, None] = {}
        for group in (self._configured, self._heard):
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
