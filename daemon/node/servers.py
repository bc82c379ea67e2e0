"""Remembers the servers of the region, so that the node finds them again when none is where it was configured."""

import asyncio
import logging
import sqlite3
from collections.abc import Callable, Sequence

from daemon.model.errors import Unavailable
from daemon.node.store import NodeStore

log = logging.getLogger("encamp.node")


class KnownServers:
    """The RPC addresses that the servers named last, in the node's local state. One loop, `run`."""

    def __init__(self, store: NodeStore, tell: Callable[[Sequence[str]], None]) -> None:
        """`tell`: called with the addresses, first with those that an earlier agent has stored."""
        self._store = store
        self._tell = tell
        self._addresses: tuple[str, ...] = ()
        self._changed = asyncio.Event()

    async def load(self) -> None:
        """Read what an earlier agent has stored."""
        self._addresses = await self._store.load_servers()
        self._tell(self._addresses)

    def heard(self, addresses: tuple[str, ...]) -> None:
        """A server has named the servers."""
        if addresses and set(addresses) != set(self._addresses):
            self._addresses = addresses
            self._tell(addresses)
            self._changed.set()

    async def run(self) -> None:
        """Store each change, for ever."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                await self._store.put_servers(self._addresses)
            except (sqlite3.Error, Unavailable) as error:
                log.warning("the addresses of the servers were not stored: %s", error)
