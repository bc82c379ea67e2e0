"""Listens at the port of Consul's HTTP API, and starts the process that answers when the first client comes.

Theory: the process (daemon.consul) has no connection to the servers and no key. The agent sends it the catalog and its
changes on standard input, and it ends when that is closed.
"""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from daemon.aio.activation import Activation
from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.consul import CatalogResponse
from daemon.model.networking.consul import LocalAgent
from daemon.node.consul.clients import Containers
from daemon.node.consul.feed import ApiSetup, Update, framed
from daemon.node.network.sockets import bound
from plugins.helpers.kinds import CONSUL_API
from plugins.helpers.spawn import attached

log = logging.getLogger("encamp.consul")


class ApiListener:
    """`run` is its loop. `catalog`: starts to follow the catalog."""

    def __init__(self, catalog: Callable[[], AsyncIterator[CatalogResponse]]) -> None:
        self._catalog = catalog
        self._activation = Activation(CONSUL_API.name, log)
        self._containers = Containers()
        #: notified when the sockets or the containers have changed.
        self._changed = Signal()

    def listen(self, address: str, port: int) -> int:
        """Listen at one more address. Returns the port; 0: it is taken, which is only logged."""
        try:
            listening = bound(socket.SOCK_STREAM, address, port)
        except OSError as error:
            why = error.strerror
            log.info("cannot serve Consul's API at %s:%d: %s; set consul.http_port", address, port, why)
            return 0
        port = self._activation.add(listening)
        self._changed.notify()
        log.info("Consul API listening on http://%s:%d", address, port)
        return port

    def admit(self, containers: Containers) -> None:
        """Answer these containers."""
        self._containers = containers
        self._changed.notify()

    async def run(self, agent: LocalAgent) -> None:
        """Serve until cancelled."""
        await self._activation.run(lambda: self._serve(agent))

    async def _serve(self, agent: LocalAgent) -> int | None:
        """Run one process. Returns its exit code; None: it was ended because it lacks a new socket."""
        numbers = self._activation.descriptors()
        async with attached(CONSUL_API, numbers) as process:
            pipe = process.stdin
            assert pipe is not None
            pipe.write(framed(ApiSetup(agent=agent, sockets=numbers, containers=self._containers)))
            async with Scope("consul api") as scope:
                parts = (process.wait(), self._send_catalog(pipe), self._send_containers(pipe, len(numbers)))
                tasks = [scope.spawn(each, "process") for each in parts]
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return process.returncode if len(numbers) == len(self._activation.descriptors()) else None

    async def _send_catalog(self, pipe: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            async for change in self._catalog():
                pipe.write(framed(Update(catalog=change)))
                await pipe.drain()

    async def _send_containers(self, pipe: asyncio.StreamWriter, sockets: int) -> None:
        with suppress(ConnectionError):
            while len(self._activation.descriptors()) == sockets:
                seen = self._changed.value
                pipe.write(framed(Update(containers=self._containers)))
                await pipe.drain()
                await self._changed.wait_past(seen)

    def close(self) -> None:
        """Stop listening, after `run` has ended. Idempotent."""
        self._activation.close()
