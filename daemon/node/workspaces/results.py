"""Sends a task's output to the servers."""

import asyncio
import io
from collections.abc import Callable

from daemon.aio.threads import in_thread
from daemon.api.batch import NODE_WRITE_RESULT, ResultWriteRequest
from daemon.api.uploads import Piece
from daemon.model.errors import DeadlineExceeded, NotLeader, PeerFault, Unavailable
from daemon.model.storage.upload import Blob
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.workspaces.output import Output
from daemon.rpc.pieces import pack

#: small enough that heartbeats do not wait long behind one on a slow link.
_PIECE_BYTES = 512 << 10
_IN_FLIGHT = 4
_CALL_S = 40.0
_AGAIN_S = 1.0
#: finished work waits so long for somebody to make room. Meanwhile it keeps its place, so no more output piles up.
FULL_DISK_S = 3600.0
_FULL_AGAIN_S = 5.0


class ResultSender:
    """One for each node."""

    def __init__(self, identity: Identity, server: ServerPort) -> None:
        self._identity = identity
        self._server = server
        self._sending = asyncio.Semaphore(_IN_FLIGHT)

    async def send(
        self, alloc_id: str, output: Output, is_wanted: Callable[[], bool], note: Callable[[str], None]
    ) -> None:
        """Return when the servers have stored it, or it is no longer wanted.

        It waits for servers that are away, and for a while for room on their disks; `note` is told of that.
        Raises: EncampError, OSError.
        """
        blob = await in_thread(output.blob)
        if blob is None:
            return
        reader = _Reader(output, blob)
        offset = 0
        full_s = 0.0
        try:
            while offset < blob.size and is_wanted():
                try:
                    offset = await self._write(alloc_id, await in_thread(reader.piece, offset))
                except (Unavailable, DeadlineExceeded, NotLeader, PeerFault) as error:
                    is_full = error.details.get("reason") == "disk_full"
                    if is_full and full_s >= FULL_DISK_S:
                        raise
                    if is_full and not full_s:
                        note(f"Its output waits: {error.message}")
                    full_s += _FULL_AGAIN_S if is_full else 0
                    await asyncio.sleep(_FULL_AGAIN_S if is_full else _AGAIN_S)
        finally:
            reader.close()

    async def _write(self, alloc_id: str, piece: Piece) -> int:
        request = ResultWriteRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, alloc_id=alloc_id, piece=piece
        )
        async with self._sending:
            return (await self._server.call(NODE_WRITE_RESULT, request, timeout_s=_CALL_S)).offset


class _Reader:
    """Blocking. The servers may ask for any offset, but usually for the next, or the same again."""

    def __init__(self, output: Output, blob: Blob) -> None:
        self._output = output
        self._blob = blob
        self._file: io.BufferedReader = output.open()
        self._position = 0
        self._last: Piece | None = None

    def piece(self, offset: int) -> Piece:
        if self._last is not None and self._last.offset == offset:
            return self._last
        if offset < self._position:
            self._file.close()
            self._file = self._output.open()
            self._position = 0
        while self._position < offset:
            self._read(min(_PIECE_BYTES, offset - self._position))
        self._last = Piece(blob=self._blob, offset=offset, data=pack(self._read(_PIECE_BYTES)))
        return self._last

    def _read(self, count: int) -> bytes:
        content = self._file.read(count)
        if not content:
            raise OSError("the output has changed after the task's end")
        self._position += len(content)
        return content

    def close(self) -> None:
        self._file.close()
