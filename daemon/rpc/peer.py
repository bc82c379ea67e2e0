"""The calls on one connection, in both directions. The owner of the socket passes incoming frames to `handle`.

Theory: outgoing calls wait in a table by their id. Incoming calls run as tasks of the peer's scope. However a call
ends, exactly one ANSWER, FAILURE or CANCEL closes it, and later frames for it are dropped. When the connection is lost,
all outgoing calls fail and all incoming calls are cancelled.
"""

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from daemon.aio.futures import fail
from daemon.aio.scope import Scope
from daemon.api.access import Caller, Role
from daemon.api.operation import OPERATIONS, Operation
from daemon.model.base import decode, encode
from daemon.model.errors import DeadlineExceeded, EncampError, PeerFault, Unavailable
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import Header, Kind, check_size, decode_failure, encode_failure
from daemon.rpc.stream import SendFrame, Stream
from daemon.rpc.timeouts import ANSWER_S

log = logging.getLogger("encamp.rpc")


#: the most calls of one peer that may run here at once. A node with many blocking queries needs a few dozen.
CALLS_MAX = 1024
#: a server forwards the calls of thousands of nodes, and the HTTP process those of all its clients.
_MORE_CALLS = {Role.SERVER: 32 * 1024, Role.HTTP: 20_000}
#: seconds between pings on the streams that we serve.
PING_S = 5.0


class Peer:
    """Both directions of one connection."""

    def __init__(
        self,
        name: str,
        send_frame: SendFrame,
        dispatcher: Dispatcher,
        caller: Caller,
        *,
        on_fault: Callable[[EncampError], None] | None = None,
    ) -> None:
        self.name = name
        self._send = send_frame
        self._dispatcher = dispatcher
        self._caller = caller
        self._on_fault = on_fault
        self._ids = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[bytes]] = {}
        self._out_streams: dict[int, Stream] = {}
        self._in_streams: dict[int, Stream] = {}
        self._in_tasks: dict[int, asyncio.Task[None]] = {}
        self._scope = Scope(f"rpc peer {name}")
        self._pinger: asyncio.Task[None] | None = None
        self.closed = False

    def identify(self, caller: Caller) -> None:
        """Update what the other side has proved. Its later calls are checked against this."""
        self._caller = caller

    # ---- outgoing calls ----

    async def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a unary method of the other side.

        Raises: what the other side raised; DeadlineExceeded; Unavailable when the connection is lost.
        """
        return decode(await self.call_raw(method.name, encode(request), timeout_s=timeout_s), method.response)

    async def call_raw(self, name: str, body: bytes, *, timeout_s: float = 10.0) -> bytes:
        """Call a unary method with a request that is encoded already. Raises the same errors as `call`."""
        call_id = next(self._ids)
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._open_call(call_id, future, name, body, timeout_s)
        try:
            with self._dispatcher.deadlines.within(timeout_s):
                return await future
        except TimeoutError:
            raise DeadlineExceeded(f"no response to {name} from {self.name} within {timeout_s:g} s") from None
        finally:
            # still in the table: neither answered nor failed with the connection
            if self._waiting.pop(call_id, None) is not None:
                self._cancel(call_id)

    @asynccontextmanager
    async def stream[Q](self, method: Operation[Q, Any], request: Q) -> AsyncIterator[Stream]:
        """Open a stream to the other side. Leaving the block cancels the stream if it is still open."""
        call_id = next(self._ids)
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        future.add_done_callback(lambda done: done.cancelled() or done.exception())
        stream = Stream(call_id, True, self._send)
        self._out_streams[call_id] = stream
        try:
            self._open_call(call_id, future, method.name, encode(request), 0)
            yield stream
        finally:
            self._out_streams.pop(call_id, None)
            self._waiting.pop(call_id, None)
            if not future.done():
                self._cancel(call_id)

    def _open_call(
        self, call_id: int, future: asyncio.Future[bytes], method: str, body: bytes, timeout_s: float
    ) -> None:
        if self.closed:
            raise Unavailable(f"the connection to {self.name} is closed", retry_after_s=1, unsent=True)
        check_size(method, body)
        self._waiting[call_id] = future
        self._send(Header(Kind.REQUEST, True, call_id, method, int(timeout_s * 1000)), body)

    def _cancel(self, call_id: int) -> None:
        if not self.closed:
            self._send(Header(Kind.CANCEL, True, call_id), b"")

    # ---- incoming frames ----

    def handle(self, header: Header, body: bytes) -> None:
        """Handle one frame. On a protocol error, the peer's owner is notified."""
        try:
            if header.from_initiator:
                self._handle_incoming(header, body)
            else:
                self._handle_reply(header, body)
        except PeerFault as fault:
            if self._on_fault is not None:
                self._on_fault(fault)

    def _handle_reply(self, header: Header, body: bytes) -> None:
        stream = self._out_streams.get(header.call_id)
        if header.kind in (Kind.ANSWER, Kind.FAILURE):
            future = self._waiting.pop(header.call_id, None)
            error = decode_failure(body) if header.kind == Kind.FAILURE else None
            if stream is not None:
                stream.finish(error)
            if future is not None and not future.done():
                if error is None:
                    future.set_result(body)
                else:
                    fail(future, error)
        elif stream is not None and header.kind in (Kind.DATA, Kind.CREDIT, Kind.END):
            stream.feed(header.kind, header.number, body)

    def _handle_incoming(self, header: Header, body: bytes) -> None:
        if header.kind == Kind.REQUEST:
            self._start(header, body)
        elif header.kind == Kind.CANCEL:
            # a task that is cancelled before its first step never reaches its `finally`, so the tables are cleaned here
            task = self._in_tasks.pop(header.call_id, None)
            self._in_streams.pop(header.call_id, None)
            if task is not None:
                task.cancel()
        elif header.kind in (Kind.DATA, Kind.CREDIT, Kind.END):
            stream = self._in_streams.get(header.call_id)
            if stream is not None:
                stream.feed(header.kind, header.number, body)

    def _start(self, header: Header, body: bytes) -> None:
        call_id = header.call_id
        if self.closed:
            return
        if call_id in self._in_tasks:
            raise PeerFault(f"{self.name} used the call id {call_id} twice")
        if len(self._scope) >= _MORE_CALLS.get(self._caller.role, CALLS_MAX):
            self._fail(call_id, Unavailable("too many calls at once on this connection", retry_after_s=1))
            return
        stream: Stream | None = None
        if header.method in OPERATIONS and OPERATIONS[header.method].is_stream:
            # created here and not in the task: DATA may follow the request at once
            stream = self._in_streams[call_id] = Stream(call_id, False, self._send)
        self._in_tasks[call_id] = self._scope.spawn(self._serve(header, body, stream), header.method)

    async def _serve(self, header: Header, body: bytes, stream: Stream | None) -> None:
        call_id = header.call_id
        try:
            if stream is not None:
                self._keep_pinging()
                await self._dispatcher.call(header.method, body, self._caller, stream=stream)
                self._send(Header(Kind.ANSWER, False, call_id), b"")
                return
            timeout_s = header.number / 1000 or ANSWER_S
            work = self._dispatcher.call(header.method, body, self._caller, timeout_s)
            with self._dispatcher.deadlines.within(timeout_s):
                answer = await work
            self._send(Header(Kind.ANSWER, False, call_id), answer)
        except TimeoutError:
            self._fail(call_id, DeadlineExceeded(f"{header.method} took longer than its deadline"))
        except EncampError as error:
            self._fail(call_id, error)
        except Exception as error:
            log.exception("%s from %s failed", header.method, self.name)
            self._fail(call_id, error)
        finally:
            self._in_tasks.pop(call_id, None)
            self._in_streams.pop(call_id, None)
            if stream is not None:
                stream.finish(None)

    def _fail(self, call_id: int, error: BaseException) -> None:
        if not self.closed:
            self._send(Header(Kind.FAILURE, False, call_id), encode_failure(error))

    def _keep_pinging(self) -> None:
        if self._pinger is None or self._pinger.done():
            self._pinger = self._scope.spawn(self._ping(), "ping")

    async def _ping(self) -> None:
        """Send pings while streams are served. They also detect that the reader is gone."""
        while self._in_streams:
            await asyncio.sleep(PING_S)
            for call_id in list(self._in_streams):
                self._send(Header(Kind.PING, False, call_id), b"")

    # ---- end ----

    def lost(self, error: EncampError) -> None:
        """The connection is gone: fail the outgoing calls, cancel the incoming ones. Call `close()` afterwards."""
        self.closed = True
        # lets a caller distinguish "no answer came" from an answer that is an error
        error.details.setdefault("lost", True)
        for stream in list(self._out_streams.values()):
            stream.finish(error)
        for future in list(self._waiting.values()):
            fail(future, error)
        self._waiting.clear()
        for task in list(self._in_tasks.values()):
            task.cancel()

    async def close(self) -> None:
        """End all calls in both directions and wait for their handlers."""
        self.lost(Unavailable(f"the connection to {self.name} was closed", retry_after_s=1))
        await self._scope.close()
