"""SnapshotSender: sends snapshots to servers that need entries which are no longer in any log.

Theory: the sender freezes its state, which costs microseconds, and sends it piece by piece while it continues to work.
It keeps the entries that follow until the snapshot has arrived. The receiver stores the pieces and reads them as a
state; only then does it tell its core. So a snapshot that cannot be used changes nothing. Each side handles one
snapshot at a time.

Source: Raft paper 7.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from daemon.aio.scope import Scope
from daemon.consensus.applying import Installed
from daemon.consensus.engine import Engine
from daemon.consensus.logstore import LogStore
from daemon.consensus.options import LogOptions
from daemon.consensus.port import SnapshotMark
from daemon.consensus.raft.messages import InstallSnapshot
from daemon.consensus.transport import Transport
from daemon.model.errors import EncampError, Unavailable
from daemon.state.state import State

_log = logging.getLogger("encamp.log")


class SnapshotSender:
    """Sends and receives the snapshots of one log."""

    def __init__(
        self,
        store: LogStore,
        transport: Transport,
        options: LogOptions,
        scope: Scope,
        in_thread: Callable[..., Awaitable[Any]],
    ) -> None:
        """`in_thread` runs a function in a thread other than the log writer's."""
        self._store = store
        self._transport = transport
        self._options = options
        self._scope = scope
        self._in_thread = in_thread
        self._receiving = False

    def send_to(self, engine: Engine, server_id: str) -> None:
        """Send a snapshot to a server that needs one."""
        if server_id not in engine.pins:
            engine.pins[server_id] = engine.applier.state.log_index
            self._scope.spawn(self._send(engine, server_id), f"snapshot to {server_id}")

    async def _send(self, engine: Engine, server_id: str) -> None:
        state, core = engine.applier.state, engine.core
        mark = SnapshotMark(index=state.log_index, term=engine.applier.term)
        head = core.snapshot_message(server_id, mark, core.members_at(mark.index))
        _log.info("server %s lags too far: it gets a snapshot of entry %d", server_id, mark.index)
        try:
            await self._transport.send_snapshot(server_id, head, state.snapshot().pieces())
        except EncampError as error:
            _log.warning("the snapshot did not get to server %s: %s", server_id, error)
            del engine.pins[server_id]
            core.report_snapshot(server_id, False)
            engine.kick()
            return
        core.report_snapshot(server_id, True)
        engine.kick()
        try:
            await asyncio.sleep(self._options.pin_s)
        finally:
            del engine.pins[server_id]

    async def receive(self, engine: Engine, head: InstallSnapshot, pieces: AsyncIterator[bytes]) -> None:
        """Receive a snapshot from another server, and replace the state with it.

        Raises: Unavailable while another one is being received; InvalidInput when it cannot be read; StoreFull,
        StoreBroken.
        """
        if self._receiving:
            raise Unavailable("another snapshot is coming in at this server; try again", retry_after_s=1)
        self._receiving = True
        try:
            sink = await self._in_thread(self._store.receive_snapshot, head.mark)
            try:
                async for piece in pieces:
                    await self._in_thread(sink.add, piece)
                await self._in_thread(sink.finish)
            finally:
                await self._in_thread(sink.close)
            state = await self._in_thread(self._read, head.mark)
        finally:
            self._receiving = False
        engine.install(head.sender, head, Installed(head.mark, state))

    def _read(self, mark: SnapshotMark) -> State:
        pieces: Iterator[bytes] = self._store.read_snapshot(mark)
        return State.restore(pieces)
