"""`python -m daemon.http`: answers HTTP requests for an agent, which gives the settings on standard input.

The process ends with its standard input, so it cannot outlive the agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import sys

import h11
import msgspec
import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol

from daemon.agent.http_setup import HttpSetup
from daemon.http.app import Api
from daemon.rpc.address import Address
from daemon.rpc.client import Client

#: requests at the same time; more are refused with 503.
REQUESTS_MAX = 10_000


class Connection(H11Protocol):
    """Closes a connection on which no whole request arrives in time; uvicorn has such a limit only for silent ones."""

    #: from the start of the connection, and from each answer.
    request_s = 10.0
    _deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Start the first deadline."""
        super().connection_made(transport)
        self._expect_request()

    def on_response_complete(self) -> None:
        """Start the deadline of the next request."""
        self._expect_request()
        super().on_response_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the deadline."""
        if self._deadline is not None:
            self._deadline.cancel()
        super().connection_lost(exc)

    def handle_websocket_upgrade(self, event: h11.Request) -> None:
        """A WebSocket has no further requests, and so no deadline."""
        if self._deadline is not None:
            self._deadline.cancel()
        super().handle_websocket_upgrade(event)

    def _expect_request(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self.loop.call_later(self.request_s, self._close_if_idle)

    def _close_if_idle(self) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self.transport.close()


async def serve(setup: HttpSetup) -> None:
    """Answer requests until the agent ends."""
    client = Client(Address("ipc", setup.agent))
    await client.start()
    config = uvicorn.Config(
        Api(setup, client),
        http=Connection,
        proxy_headers=False,
        ws="websockets-sansio",
        lifespan="off",
        log_level="warning",
        access_log=False,
        server_header=False,
        limit_concurrency=REQUESTS_MAX,
        timeout_graceful_shutdown=1,
    )
    server = uvicorn.Server(config)
    sockets = [socket.socket(fileno=number) for number in setup.sockets]
    serving = asyncio.ensure_future(server.serve(sockets))
    ending = asyncio.ensure_future(asyncio.to_thread(sys.stdin.buffer.read))
    await asyncio.wait([serving, ending], return_when=asyncio.FIRST_COMPLETED)
    server.should_exit = True
    await serving
    await client.close()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(msgspec.json.decode(sys.stdin.buffer.readline(), type=HttpSetup)))
