"""Operator.SnapshotSave and Operator.SnapshotRestore: sends and receives the whole state as a stream.

Theory: the leader does both; another server forwards the stream to it. A backup that arrives goes through the log in
pieces (daemon/state/snapshots/incoming.py), and one last entry makes it the state. The leader's services stop for this
entry, and start again from the new state. So no decision that was made for the old state is written after it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from typing import Any

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.consensus.log import Log
from daemon.model.base import encode
from daemon.model.errors import EncampError, InvalidInput, NotLeader, Unavailable
from daemon.rpc.dispatch import Caller, Dispatcher
from daemon.rpc.stream import Stream, splice
from daemon.server.cluster.peers import ToLeader
from daemon.server.context import ServerContext
from daemon.state.commands.cluster import RestoreEnd, RestorePart

log = logging.getLogger("encamp.server")

#: bytes of a backup in one log entry.
ENTRY_BYTES = 256 * 1024

#: (work) -> runs it while the leader's services are stopped.
WithoutServices = Callable[[Callable[[], Awaitable[None]]], Awaitable[None]]


class SnapshotEndpoints:
    """Handlers of both."""

    def __init__(
        self,
        context: ServerContext,
        log_: Log,
        leader: ToLeader,
        without_services: WithoutServices,
        check_keys: Callable[[], None],
    ) -> None:
        self._context = context
        self._log = log_
        self._leader = leader
        self._without_services = without_services
        #: raises InvalidInput, when the variables in the backup cannot be opened here.
        self._check_keys = check_keys

    def register_in(self, dispatcher: Dispatcher) -> None:
        """Register the handlers."""
        dispatcher.serve_stream(api.SNAPSHOT_SAVE, self.save)
        dispatcher.serve_stream(api.SNAPSHOT_RESTORE, self.restore)

    async def save(self, request: api.SnapshotSaveRequest, stream: Stream, caller: Caller) -> None:
        """Send the state as it is now."""
        if not request.allow_stale:
            if not self._log.is_leader:
                await self._pass_on(api.SNAPSHOT_SAVE, request, stream, caller)
                return
            await self._log.read_barrier()
        if not self._context.state.cluster_id:
            raise Unavailable(
                "this server knows nothing yet: after a start it reads its log when others are there to confirm it; "
                "ask another one, or let this one go on alone first (`encamp operator recover`)"
            )
        pieces = self._context.state.snapshot().pieces()
        while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
            await stream.send(piece)

    async def restore(self, request: api.SnapshotRestoreRequest, stream: Stream, caller: Caller) -> None:
        """Replace the state with the backup in the stream. A bad backup changes nothing."""
        if not self._log.is_leader:
            await self._pass_on(api.SNAPSHOT_RESTORE, request, stream, caller)
            return
        restore_id = self._context.ids.new()
        log.warning("a backup is coming in, to take the place of the state")
        try:
            size = 0
            async for part in _parts(stream):
                await self._context.propose(
                    RestorePart(
                        time_ns=self._context.clock.now_ns(), restore_id=restore_id, offset=size, data=part
                    )
                )
                size += len(part)
            if not size:
                raise InvalidInput("no snapshot was sent")
            self._check_keys()
            await self._without_services(lambda: self._end(restore_id))
        except BaseException:
            self._give_up(restore_id)
            raise
        index = self._context.state.index
        log.warning("a backup has taken the place of the state at index %d", index)
        await stream.send(encode(api.SnapshotRestored(index=index)))

    async def _end(self, restore_id: str) -> None:
        await self._context.propose(
            RestoreEnd(time_ns=self._context.clock.now_ns(), restore_id=restore_id, is_complete=True)
        )

    def _give_up(self, restore_id: str) -> None:
        """Drop what has arrived. If the leadership has ended, the next restore replaces it."""
        with suppress(EncampError):
            self._log.propose_nowait(
                RestoreEnd(time_ns=self._context.clock.now_ns(), restore_id=restore_id, is_complete=False)
            )

    async def _pass_on(
        self, method: Operation[Any, Any], request: object, stream: Stream, caller: Caller
    ) -> None:
        leader = None if caller.is_server else await self._leader()
        if leader is None:
            raise NotLeader("this server does not lead, and knows nobody who does; ask again in a moment")
        async with leader.stream(method, request) as remote:
            await splice(stream, remote)


async def _parts(stream: Stream) -> AsyncIterator[bytes]:
    """The stream in parts of one size, because a piece of a large cluster's state may be too big for a log entry."""
    waiting = bytearray()
    while (piece := await stream.recv()) is not None:
        waiting += piece
        while len(waiting) >= ENTRY_BYTES:
            yield bytes(waiting[:ENTRY_BYTES])
            del waiting[:ENTRY_BYTES]
    if waiting:
        yield bytes(waiting)
