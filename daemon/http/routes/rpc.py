"""The route that carries encamp's own RPC, for its commands and its terminal UI.

Theory: each message of the WebSocket is one frame of the RPC. Every request is decoded and given the caller that the
guard has found, so a client has the same rights here as on the other routes, whatever it claims to be.
"""

import asyncio
from contextlib import suppress

from msgspec.structs import replace
from starlette.websockets import WebSocketDisconnect

from daemon.aio.scope import Scope
from daemon.api.access import Caller, Capable, Role, admit
from daemon.api.catalog import ACL_CHECK, OPERATIONS
from daemon.http.exchange import CALL_S, Exchange
from daemon.http.route import route
from daemon.model.base import decode, encode
from daemon.model.errors import Unavailable, unknown_method
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import MESSAGE_BYTES_MAX, RPC_ROUTE, Header, Kind, join_frame, split_frame
from daemon.rpc.large import LARGE_BYTES, question
from daemon.rpc.peer import Peer
from daemon.rpc.stream import Stream, splice
from daemon.rpc.timeouts import ANSWER_S

#: calls and streams of one connection at once.
CALLS_MAX = 256


class Forwarder(Dispatcher):
    """Passes the calls of one connection to the agent."""

    def __init__(self, exchange: Exchange) -> None:
        super().__init__()
        self._exchange = exchange
        self._calls = 0

    async def call(
        self, name: str, body: bytes, peer: Caller, timeout_s: float = ANSWER_S, stream: Stream | None = None
    ) -> bytes:
        """The agent's answer."""
        operation, client = OPERATIONS.get(name), self._exchange.client
        if operation is None:
            raise unknown_method(name[:80])
        if not isinstance(operation.needs, Capable):
            admit(name, operation.needs, Role.HTTP)
        if self._calls >= CALLS_MAX:
            raise Unavailable(f"a connection over HTTP has at most {CALLS_MAX} calls at once")
        self._calls += 1
        try:
            if len(body) > LARGE_BYTES:
                asked = replace(question(operation, body), on_behalf_of=self._exchange.caller)
                await client.call(ACL_CHECK, asked, timeout_s=CALL_S)
            request = replace(decode(body, operation.request), on_behalf_of=self._exchange.caller)
            if stream is None:
                return await client.call_raw(name, encode(request), timeout_s=min(timeout_s, ANSWER_S))
            async with client.stream(operation, request) as remote:
                await splice(stream, remote)
            return b""
        finally:
            self._calls -= 1


@route(None, f"WEBSOCKET {RPC_ROUTE}")
async def rpc(exchange: Exchange) -> None:
    """A WebSocket that carries the RPC of the `encamp` command."""
    socket, unsent_bytes = exchange.connection, 0
    unsent: asyncio.Queue[bytes] = asyncio.Queue()
    over = asyncio.Event()

    def queue(header: Header, body: bytes) -> None:
        nonlocal unsent_bytes
        if unsent_bytes > MESSAGE_BYTES_MAX:
            over.set()
            return
        frame = join_frame(header, body)
        unsent_bytes += len(frame)
        unsent.put_nowait(frame)

    async def send() -> None:
        nonlocal unsent_bytes
        while frame := await unsent.get():
            await socket.send_bytes(frame)
            unsent_bytes -= len(frame)

    async def receive() -> None:
        while frame := (await socket.receive()).get("bytes"):
            header, body = split_frame(frame)
            if header.kind == Kind.PING:
                socket.state.expect_heartbeats()
            peer.handle(header, body)
        over.set()

    def end(error: BaseException) -> None:
        over.set()

    await socket.accept()
    peer = Peer("an HTTP client", queue, Forwarder(exchange), Caller(Role.HTTP), on_fault=end)
    try:
        async with Scope("rpc over http", on_failure=lambda _, error: end(error)) as scope:
            scope.spawn(send(), "send")
            scope.spawn(receive(), "receive")
            await over.wait()
    finally:
        await peer.close()
    # the client may have closed it first
    with suppress(RuntimeError, WebSocketDisconnect):
        await socket.close()
