"""Runner: runs one core, and connects it to the clock, the network, the files and the event readers.

Theory: everything runs in one thread, on the event loop. Every input goes to the core with the loop's monotonic time,
and the resulting actions are performed at once, in order. Before a tick, all waiting packets are processed. Nothing
here waits for a reader, a disk or a peer: events go to feeds with limited buffers, snapshot lines to a background
writer, and streams and query handlers run in their own tasks. An error in the core is a bug: it is logged together with
the input that caused it, and the member continues.
"""

import asyncio
import inspect
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from gossip.core import actions as a
from gossip.core.core import Core
from gossip.core.snapshot import Snapshot
from gossip.errors import NotRunning, Refused, TooLarge
from gossip.model import Address
from gossip.shell import files
from gossip.shell.feeds import Feeds
from gossip.shell.notices import Notices
from gossip.shell.scope import Scope
from gossip.shell.snapshots import SnapshotWriter
from gossip.shell.transport import StreamFailed, Transport

log = logging.getLogger("gossip")

QueryHandler = Callable[[str, bytes, str], Awaitable[bytes | None] | bytes | None]
"""Answers a query. It gets the name, payload and sender; None means no answer."""

_HANDLERS_MAX = 64
_STREAMS_OUT_MAX = 128


class Runner:
    """Owns the transport, the timer and the tasks of one member."""

    def __init__(self, core: Core, transport: Transport) -> None:
        self.core = core
        self.transport = transport
        self.scope = Scope(f"gossip-{core.config.name}")
        self.feeds = Feeds()
        self.on_query: QueryHandler | None = None
        self.stopped = asyncio.Event()
        self.send_errors = 0
        self._notices = Notices(core.config.name)
        self._waiting: dict[int, asyncio.Future[Any]] = {}
        self._conditions: dict[int, Callable[[], bool]] = {}
        self._saving = asyncio.Lock()
        self._replies: dict[int, asyncio.Future[bytes | None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = float("inf")
        self._op = 0
        self._stream = 0
        self._streams_out = 0
        self._handlers = 0
        self._loop = asyncio.get_running_loop()
        self._snapshots: SnapshotWriter | None = None
        if core.config.snapshot_path:
            self._snapshots = SnapshotWriter(core.config.snapshot_path, core.snapshot_lines)

    async def open(self) -> Address:
        """Start to listen; packets that arrive before `start` are dropped. Raises: OSError."""
        return await self.transport.open(self._on_packet, self._on_frame, self.core.context.envelope.head)

    def start(self, address: Address, restored: Snapshot | None) -> None:
        """Start the core, as a member with this address."""
        if self._snapshots is not None:
            self.scope.spawn(self._snapshots.run(), "snapshot")
        self.act(self.core.start(self.now_s, address, restored))

    @property
    def now_s(self) -> float:
        """The time that the core gets."""
        return self._loop.time()

    # ---- inputs

    def act(self, actions: list[a.Action]) -> None:
        """Perform actions, and schedule the next tick."""
        for action in actions:
            if type(action) is a.Send:
                if not self.transport.send(action.address, action.data):
                    self.send_errors += 1
            else:
                self._carry_out(action)
        for op, holds in list(self._conditions.items()):
            if holds():
                self._settle(op, None)
        self._plan()

    def command(self, method: Callable[..., list[a.Action]], *arguments: Any, **options: Any) -> None:
        """Call a method of the core with the current time."""
        self.act(method(*arguments, now=self.now_s, **options))

    def _guarded(self, what: str, method: Callable[..., list[a.Action]], *arguments: Any) -> None:
        try:
            self.command(method, *arguments)
        except Exception:
            log.exception("gossip of %s failed at %s; the input was dropped", self.core.config.name, what)
            self._plan()

    def _on_packet(self, data: bytes, source: Address) -> None:
        if self.core.context.address[1]:
            self._guarded(f"a packet of {len(data)} bytes from {source}", self.core.on_datagram, data, source)

    async def _on_frame(self, data: bytes, source: Address) -> bytes | None:
        if not self.core.context.address[1]:
            return None
        self._stream += 1
        number = self._stream
        reply: asyncio.Future[bytes | None] = self._loop.create_future()
        self._replies[number] = reply
        try:
            what = f"a frame of {len(data)} bytes from {source}"
            self._guarded(what, self.core.on_stream_request, number, data, source)
            return reply.result() if reply.done() else None
        finally:
            del self._replies[number]

    def _plan(self) -> None:
        due = self.core.deadline_s()
        if due is None or due == self._timer_s or self.stopped.is_set():
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer_s = due
        self._timer = self._loop.call_at(due, self._tick)

    def _tick(self) -> None:
        self._timer, self._timer_s = None, float("inf")
        self.transport.drain()
        self._guarded("a tick", self.core.tick)

    # ---- commands with a later outcome

    async def outcome(self, begin: Callable[[int], None], within_s: float) -> Any:
        """Start a command with a new number, and wait for its outcome.

        Raises: TimeoutError; NotRunning when the member stops meanwhile.
        """
        if self.stopped.is_set():
            raise self._not_running()
        self._op += 1
        op = self._op
        future: asyncio.Future[Any] = self._loop.create_future()
        self._waiting[op] = future
        try:
            begin(op)
            async with asyncio.timeout(within_s):
                return await future
        finally:
            self._waiting.pop(op, None)
            self._conditions.pop(op, None)

    async def until(self, holds: Callable[[], bool], within_s: float) -> None:
        """Wait until this holds; it is checked after each input. Raises: TimeoutError, NotRunning."""
        if not holds():
            await self.outcome(lambda op: self._conditions.update({op: holds}), within_s)

    async def pause(self, for_s: float) -> None:
        """Let time pass. Raises: NotRunning when the member stops meanwhile."""
        with suppress(TimeoutError):
            await self.outcome(lambda op: None, for_s)

    def _settle(self, op: int, outcome: object) -> None:
        future = self._waiting.get(op)
        if future is not None and not future.done():
            future.set_result(outcome)

    def _not_running(self) -> NotRunning:
        return NotRunning(f"member {self.core.config.name!r} has stopped; make a new Gossip")

    # ---- actions

    def _carry_out(self, action: a.Action) -> None:
        match action:
            case a.Emit():
                self.feeds.push(action.event)
            case a.OpenStream():
                self._open_stream(action)
            case a.StreamReply():
                reply = self._replies.get(action.stream)
                if reply is not None and not reply.done():
                    reply.set_result(action.data)
            case a.Persist():
                if self._snapshots is not None:
                    self._snapshots.append(action.line, sync=action.sync)
            case a.SaveKeys():
                self.scope.spawn(self._save_keys(action), "save keys")
            case a.Asked():
                self._ask(action)
            case a.JoinDone():
                self._settle(action.op, action.error)
            case a.QueryDone():
                self._settle(action.op, action.result)
            case a.Stopped():
                self.stopped.set()
                self.feeds.end()
            case a.Notice():
                self._notices.tell(action, self.now_s)

    def _open_stream(self, action: a.OpenStream) -> None:
        if self._streams_out >= _STREAMS_OUT_MAX:
            # not now, because the core is still in the middle of a step
            self._loop.call_soon(
                self._guarded,
                "a stream",
                self.core.on_stream_result,
                action.op,
                None,
                "too many open streams",
            )
            return
        self._streams_out += 1
        if self.scope.spawn(self._exchange(action), f"stream {action.op}") is None:
            self._streams_out -= 1

    async def _exchange(self, action: a.OpenStream) -> None:
        data: bytes | None = None
        error = ""
        try:
            data = await self.transport.exchange(action.address, action.data, action.timeout_s)
        except StreamFailed as failure:
            error = str(failure)
        finally:
            self._streams_out -= 1
        self._guarded("a stream's outcome", self.core.on_stream_result, action.op, data, error)

    async def _save_keys(self, action: a.SaveKeys) -> None:
        error = ""
        path = self.core.config.keyring_path
        if path:
            try:
                async with self._saving:  # in the order of the steps, so that the file has the newest keys
                    lasting = self.core.keyring.lasting
                    await asyncio.to_thread(files.write_keys, path, action.keys, lasting)
            except OSError as failure:
                error = f"cannot write the keyring file: {failure.strerror}"
                log.error("%s: keyring file %s cannot be written: %s", self.core.config.name, path, failure)
        self._guarded("saved keys", self.core.keys_saved, action.handle, error)

    def _ask(self, action: a.Asked) -> None:
        if self.on_query is None:
            return
        if self._handlers >= _HANDLERS_MAX:
            return
        self._handlers += 1
        if self.scope.spawn(self._handle(self.on_query, action), f"query {action.name}") is None:
            self._handlers -= 1

    async def _handle(self, handler: QueryHandler, action: a.Asked) -> None:
        try:
            async with asyncio.timeout(self.core.querying.default_timeout_s()):
                answer = handler(action.name, action.payload, action.source)
                payload = await answer if inspect.isawaitable(answer) else answer
            self.command(self.core.answer, action.handle, payload)
        except (Refused, TooLarge, TimeoutError) as error:
            log.error("query %r of %s was not answered: %s", action.name, action.source, error or "too slow")
        finally:
            self._handlers -= 1

    async def close(self) -> None:
        """Stop everything; waiting commands end with NotRunning. Idempotent."""
        self.stopped.set()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        try:
            await self.transport.close()
            await self.scope.close()
        finally:
            for future in self._waiting.values():
                if not future.done():
                    future.set_exception(self._not_running())
                    future.exception()  # perhaps its caller has given up: then this is no error
            self.feeds.end()
        if self._snapshots is not None:
            await self._snapshots.close()
