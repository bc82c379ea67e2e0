"""Operator.SnapshotSave and Operator.SnapshotRestore: sends and receives the whole state as a stream.

Theory: the leader does both; another server forwards the stream to it. A backup that arrives goes through the log in
pieces (daemon/state/snapshots/incoming.py), and one last entry makes it the state. The leader's services stop for this
entry, and start again from the new state. So no decision that was made for the old state is written after it.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import EncampError, InvalidInput, Unavailable
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.stream import Stream
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.queries import namespace_of
from daemon.state.commands.cluster import RestoreEnd, RestorePart

log = logging.getLogger("encamp.server")

#: bytes of a backup in one log entry.
ENTRY_BYTES = 256 * 1024

#: (work) -> runs it while the leader's services are stopped.
WithoutServices = Callable[[Callable[[], Awaitable[None]]], Awaitable[None]]


class SnapshotEndpoints(Endpoints):
    """Handlers of both."""

    def __init__(self, parts: Parts, without_services: WithoutServices) -> None:
        super().__init__(parts)
        self._without_services = without_services

    @handles(api.SNAPSHOT_SAVE)
    async def save(self, request: api.Query, call: Call) -> None:
        """Send the state as it is now."""
        if not self._context.state.cluster_id:
            raise Unavailable(
                "this server has no state yet: after a start it applies its log only when it has a quorum; "
                "query another server, or recover with this server alone first (`encamp operator recover`)"
            )
        pieces = self._context.state.snapshot().pieces()
        while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
            await call.stream.send(piece)

    @handles(api.SNAPSHOT_RESTORE)
    async def restore(self, request: api.SnapshotRestoreRequest, call: Call) -> None:
        """Replace the state with the backup in the stream. A bad backup changes nothing."""
        restore_id = self._context.ids.new()
        log.warning("receiving a snapshot that will replace the state")
        try:
            size = 0
            async for part in _parts(call.stream):
                await self._context.propose(
                    RestorePart(
                        time_ns=self._context.clock.now_ns(), restore_id=restore_id, offset=size, data=part
                    )
                )
                size += len(part)
            if not size:
                raise InvalidInput("no snapshot was sent")
            self._encrypter.check_backup()
            deleted_tokens = self._context.state.deleted_since_backup()
            await self._without_services(lambda: self._end(restore_id, request))
        except BaseException:
            self._give_up(restore_id)
            raise
        index = self._context.state.index
        log.warning("a restored snapshot has replaced the state at index %d", index)
        await call.stream.send(encode(self._result(deleted_tokens)))

    async def _end(self, restore_id: str, request: api.SnapshotRestoreRequest) -> None:
        context = self._context
        command = RestoreEnd(
            time_ns=context.clock.now_ns(),
            restore_id=restore_id,
            is_complete=True,
            is_rehearsal=request.is_rehearsal,
            rehearsed_jobs=tuple((namespace_of(request.namespace), job_id) for job_id in request.jobs),
            revives_tokens=request.revives_tokens,
        )
        await context.propose(command)

    def _result(self, deleted_tokens: dict[str, str]) -> api.SnapshotRestored:
        """The summary of a restore. `deleted_tokens`: the names, by id, of those deleted since the backup."""
        state = self._context.state
        writer = self._context.state.volumes.writer
        targets = {each.name for each in state.table("backup_targets").values()} - writer.took_over_ns.keys()
        return api.SnapshotRestored(
            index=state.index,
            dropped_tokens=tuple(name for id_, name in deleted_tokens.items() if id_ not in state.acl.tokens),
            revived_tokens=tuple(name for id_, name in deleted_tokens.items() if id_ in state.acl.tokens),
            inherited_targets=tuple(sorted(targets)) if writer.predecessors else (),
        )

    def _give_up(self, restore_id: str) -> None:
        """Drop what has arrived. If the leadership has ended, the next restore replaces it."""
        with suppress(EncampError):
            self._log.propose_nowait(
                RestoreEnd(time_ns=self._context.clock.now_ns(), restore_id=restore_id, is_complete=False)
            )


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
