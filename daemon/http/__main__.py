"""`python -m daemon.http`: answers HTTP requests for an agent, which gives the settings on standard input.

The process ends with its channel to the agent, so it cannot outlive the agent.
"""

import asyncio
import contextlib
import gc
import logging
import socket
import ssl
import sys
from functools import partial

import msgspec
import uvicorn

from daemon.agent.http_setup import ORDER_BYTES_MAX, HttpSetup, Order
from daemon.config.http import server_context
from daemon.config.settings import TlsSettings
from daemon.http.app import Api
from daemon.http.connections import (
    CONNECTIONS_MAX,
    STALL_S,
    VANISHED_CHECK_S,
    Connection,
    Limits,
    WebSocketConnection,
    abort_vanished,
)
from daemon.rpc.address import Address
from daemon.rpc.client import Client
from plugins import openfiles
from plugins.helpers.pings import answer_pings

log = logging.getLogger("encamp.http")

#: the largest message on a WebSocket.
MESSAGE_BYTES_MAX = 8 * 2**20
_BACKLOG = 4096


class Listeners:
    """Accepts connections on the agent's ports, and on the sockets of tasks."""

    def __init__(self, server: uvicorn.Server, ports: list[socket.socket]) -> None:
        self._ports = ports
        self._state = server.server_state
        # the rest of the files is for the sockets of tasks, and for connections that are being refused
        self._limits = Limits(min(CONNECTIONS_MAX, openfiles.raise_own(2 * CONNECTIONS_MAX) * 7 // 8))
        self._connection = partial(Connection, server.config, self._state, self._limits)
        self._on_ports: list[asyncio.Server] = []
        self._context: ssl.SSLContext | None = None
        self._of_tasks: dict[int, asyncio.Server] = {}

    async def listen(self, tls: TlsSettings) -> None:
        """Use these settings for new connections. Raises: ValueError; then nothing has changed."""
        if tls.auto and not tls.cert_file:
            return  # clients wait in the backlog until the first certificate has come
        context = server_context(tls) if tls.http else None
        if tls.auto and self._context is not None:
            # closing a server would drop the connections that it is accepting
            self._context.load_cert_chain(tls.cert_file)
            return
        self._context = context
        create = partial(
            asyncio.get_running_loop().create_server, self._connection, backlog=_BACKLOG, ssl=context
        )
        deadline_s = Connection.request_s if tls.http else None
        while self._on_ports:
            self._on_ports.pop().close()
        for port in self._ports:
            self._on_ports.append(await create(sock=port.dup(), ssl_handshake_timeout=deadline_s))

    async def serve_plain(self, number: int) -> asyncio.Server:
        """Serve the socket with this file descriptor without TLS."""
        create = asyncio.get_running_loop().create_server
        return await create(self._connection, sock=socket.socket(fileno=number), backlog=_BACKLOG)

    async def obey(self, channel: socket.socket) -> None:
        """Carry out the agent's orders until it closes the channel."""
        loop, ready = asyncio.get_running_loop(), asyncio.Event()
        channel.setblocking(False)
        loop.add_reader(channel, ready.set)
        while await ready.wait():
            ready.clear()
            try:
                text, files, _, _ = socket.recv_fds(channel, ORDER_BYTES_MAX, 1)
            except BlockingIOError:
                continue
            if not text:
                loop.remove_reader(channel)
                return
            order = msgspec.json.decode(text, type=Order)
            if order.tls is not None:
                try:
                    await self.listen(order.tls)
                except (ValueError, OSError) as error:
                    log.error("HTTP continues with the old certificates: %s", error)
            elif files:
                of_task = partial(self._connection, order.task)
                self._of_tasks[order.task] = await loop.create_server(
                    of_task, sock=socket.socket(fileno=files[0])
                )
            elif order.task in self._of_tasks:
                self._of_tasks.pop(order.task).close()

    async def watch_for_vanished(self) -> None:
        """The pings of a WebSocket give the kernel something to retransmit."""
        while True:
            await asyncio.sleep(VANISHED_CHECK_S)
            abort_vanished(self._state.connections)

    async def sweep(self) -> None:
        """End the connections of clients that do not read, and free the closed ones."""
        while True:
            requests = self._state.total_requests
            await asyncio.sleep(STALL_S)
            self._limits.sweep(self._state.connections)
            if requests != self._state.total_requests:
                # asyncio leaves each closed connection as a reference cycle, and automatic collections are rare
                gc.collect()


class _Server(uvicorn.Server):
    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Let the requests end by themselves: uvicorn would cancel them, answer 500, and log a traceback for each."""
        self.config.app.stop()  # type: ignore[union-attr]
        await super().shutdown(sockets)


async def serve(setup: HttpSetup) -> None:
    """Answer requests until the agent ends."""
    answer_pings()
    client = Client(Address("ipc", setup.agent))
    await client.start()
    config = uvicorn.Config(
        Api(setup, client),
        proxy_headers=False,
        ws=WebSocketConnection,
        ws_max_size=MESSAGE_BYTES_MAX,
        ws_per_message_deflate=False,
        # a command that waits for its user answers no ping; `abort_vanished` notices a client that is gone
        ws_ping_timeout=None,
        lifespan="off",
        # warnings are about bad requests, with which any client could fill the agent's log
        log_level="error",
        access_log=False,
        server_header=False,
        timeout_graceful_shutdown=3,
    )
    # as in the agent: a long list would otherwise start dozens of collections, and some of all that is loaded
    gc.freeze()
    gc.set_threshold(10_000, 10, 10)
    # a stream is left incomplete on purpose when its source is lost, so that the client notices
    logging.getLogger("uvicorn.error").addFilter(lambda record: "without completing" not in str(record.msg))
    server = _Server(config)
    listeners = Listeners(
        server, [socket.socket(fileno=number) for number in setup.sockets if number not in setup.plain]
    )
    serving = asyncio.ensure_future(server.serve([]))
    try:
        await listeners.listen(setup.tls)
        for number in setup.plain:
            await listeners.serve_plain(number)
        chores = (
            listeners.obey(socket.socket(fileno=setup.channel)),
            listeners.sweep(),
            listeners.watch_for_vanished(),
        )
        done, _ = await asyncio.wait(
            [serving, *map(asyncio.ensure_future, chores)], return_when=asyncio.FIRST_COMPLETED
        )
        done.pop().result()
    finally:
        server.should_exit = True
        await serving
        await client.close()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt, ConnectionResetError):
        asyncio.run(serve(msgspec.json.decode(sys.stdin.buffer.readline(), type=HttpSetup)))
