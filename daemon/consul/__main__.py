"""`python -m daemon.consul`: answers Consul's HTTP API for an agent, which sends the catalog on standard input.

The process ends when that pipe is closed, so it cannot outlive the agent.
"""

import asyncio
import ipaddress
import socket
import sys
from contextlib import suppress
from functools import partial

import msgspec
import uvicorn

from daemon.aio.scope import Scope
from daemon.consul.app import ConsulApi
from daemon.http.connections import CONNECTIONS_MAX, STALL_S, Connection, Limits
from daemon.node.consul.clients import Clients
from daemon.node.consul.feed import ApiSetup, Update, read_frame
from plugins import openfiles
from plugins.helpers.pings import answer_pings

_BACKLOG = 4096


class _Limits(Limits):
    """All other machines together get only as many connections as one task, so that they cannot use up the rest."""

    def __init__(self, clients: Clients) -> None:
        super().__init__(min(CONNECTIONS_MAX, openfiles.raise_own(2 * CONNECTIONS_MAX) * 7 // 8))
        self._clients = clients

    def admit(self, client: str | int, transport: asyncio.Transport, total: int) -> bool:
        """Count a new connection, unless there are too many."""
        is_ours = bool(client) and ipaddress.IPv4Address(client) in self._clients
        return super().admit(client if is_ours else 1, transport, total)


async def serve() -> None:
    """Answer requests until the agent ends. Raises: EOFError."""
    answer_pings()
    loop, pipe = asyncio.get_running_loop(), asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(pipe), sys.stdin)
    setup = msgspec.msgpack.decode(await read_frame(pipe), type=ApiSetup)
    clients = Clients()
    clients.containers = setup.containers
    api = ConsulApi(setup.agent, clients)
    # warnings are about bad requests, with which any client could fill the agent's log
    config = uvicorn.Config(
        api,
        proxy_headers=False,
        ws="none",
        lifespan="off",
        log_level="error",
        access_log=False,
        server_header=False,
    )
    config.load()
    state = uvicorn.server.ServerState()
    limits = _Limits(clients)
    for number in setup.sockets:
        await loop.create_server(
            partial(Connection, config, state, limits), sock=socket.socket(fileno=number), backlog=_BACKLOG
        )
    async with Scope("consul api") as scope:
        scope.spawn(_sweep(limits, state), "sweep")
        try:
            while True:
                update = msgspec.msgpack.decode(await read_frame(pipe), type=Update)
                clients.containers = update.containers or clients.containers
                if update.catalog is not None:
                    api.apply(update.catalog)
        finally:
            for connection in list(state.connections):
                connection.transport.abort()
            if state.tasks:
                await asyncio.wait(state.tasks, timeout=1)


async def _sweep(limits: Limits, state: uvicorn.server.ServerState) -> None:
    while True:
        await asyncio.sleep(STALL_S)
        limits.sweep(state.connections)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt, EOFError):
        asyncio.run(serve())
