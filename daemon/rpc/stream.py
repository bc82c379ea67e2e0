"""One side of a stream: ordered frames in both directions. Credit lets a slow reader slow down the writer.

Theory: a reader grants credit as it consumes frames. At most STREAM_CREDIT frames wait unread on each side.
"""

import asyncio
from collections import deque
from collections.abc import Callable

from daemon.aio.scope import Scope
from daemon.model.errors import EncampError, PeerFault
from daemon.rpc.frames import CHUNK_BYTES, STREAM_CREDIT, Header, Kind
from daemon.rpc.heap import keep_buffers

SendFrame = Callable[[Header, bytes], None]


class Stream:
    """The frames of one call. Peer creates it; `send`, `recv` and `end` are for the owner of this side."""

    def __init__(self, call_id: int, initiator: bool, send_frame: SendFrame) -> None:
        self._call_id = call_id
        self._initiator = initiator
        self._send_frame = send_frame
        self._credit = STREAM_CREDIT
        self._incoming: deque[bytes] = deque()
        self._consumed = 0
        self._their_end = False
        self._our_end = False
        self._error: EncampError | None = None
        self._changed = asyncio.Event()

    async def send(self, data: bytes) -> None:
        """Send one frame. Waits until the other side has granted credit.

        Raises: the error that ended the stream, if there is one.
        """
        while self._credit <= 0 and self._error is None and not self._our_end:
            self._changed.clear()
            await self._changed.wait()
        if self._error is not None:
            raise self._error
        if self._our_end:
            raise PeerFault("the stream has ended; nothing can be sent on it any more")
        if len(data) >= CHUNK_BYTES:
            keep_buffers()
        self._credit -= 1
        self._frame(Kind.DATA, data)

    async def recv(self) -> bytes | None:
        """The next frame; None after the other side has ended its sending.

        Raises: the error that ended the stream.
        """
        while not self._incoming and not self._their_end and self._error is None:
            self._changed.clear()
            await self._changed.wait()
        if self._incoming:
            data = self._incoming.popleft()
            self._consumed += 1
            if self._consumed >= STREAM_CREDIT // 2:
                self._frame(Kind.CREDIT, b"", self._consumed)
                self._consumed = 0
            return data
        if self._error is not None:
            raise self._error
        return None

    def end(self) -> None:
        """Tell the other side that this side sends no more. Idempotent."""
        if not self._our_end and self._error is None:
            self._our_end = True
            self._frame(Kind.END, b"")

    def _frame(self, kind: Kind, data: bytes, number: int = 0) -> None:
        self._send_frame(Header(kind, self._initiator, self._call_id, number=number), data)

    # called by Peer

    def feed(self, kind: int, number: int, data: bytes) -> None:
        """Handle a DATA, CREDIT or END frame. Raises PeerFault when the other side sends more than its credit
        allows."""
        if kind == Kind.DATA:
            if len(self._incoming) >= 2 * STREAM_CREDIT:
                raise PeerFault("the peer sends more on a stream than it was granted")
            if len(data) >= CHUNK_BYTES:
                keep_buffers()
            self._incoming.append(data)
        elif kind == Kind.CREDIT:
            self._credit += number
        elif kind == Kind.END:
            self._their_end = True
        self._changed.set()

    def finish(self, error: EncampError | None) -> None:
        """The call is over, without an error (None) or with one. Frames that have arrived can still be read."""
        self._their_end = True
        self._our_end = True
        self._error = error
        self._changed.set()


async def splice(near: Stream, far: Stream) -> None:
    """Pass frames in both directions until the far side ends. Its error is raised here."""

    async def forward() -> None:
        while (data := await near.recv()) is not None:
            await far.send(data)
        far.end()

    async with Scope("splice", on_failure=lambda name, error: None) as scope:
        scope.spawn(forward(), "forward")
        while (data := await far.recv()) is not None:
            await near.send(data)
        near.end()
