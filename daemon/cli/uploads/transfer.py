"""The three steps of an upload: `survey` which blobs are missing, `send` them, and `commit` the manifest.

Theory: the servers say after each piece where the blob continues. So a request can always be repeated, with any server,
and an upload that is started again skips what has arrived.
"""

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, partial
from itertools import islice
from typing import IO, Any, NamedTuple

from daemon.api import uploads as api
from daemon.api.operation import Operation
from daemon.cli.connection.session import Session
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    EncampError,
    InvalidInput,
    NotFound,
    NotLeader,
    PermissionDenied,
    Unavailable,
)
from daemon.model.storage.upload import Blob, Upload, check_upload
from daemon.rpc.pieces import PIECES_MAX, WRITE_BYTES_MAX, pack
from plugins.sizes import size

#: is told how many bytes of the blob the servers have.
Progress = Callable[[int], None]

#: how long a request is repeated while nothing advances.
PATIENCE_S = 60.0
_CALL_S = 30.0
_AGAIN_S = 0.5
#: until the response to a piece, so that on a slow link an upload delays no other request much.
_PIECE_S = 1.0
_FIRST_PIECE_BYTES = 256 << 10
_PIECE_BYTES_MIN = 32 << 10
_QUICKLY_READ_BYTES = 256 << 20
SMALL_BYTES = _FIRST_PIECE_BYTES
#: on their way at once, so that the command, the line and the servers work at the same time.
_WRITES_MAX = 4
_PASSING = (Unavailable, NotLeader, DeadlineExceeded)


class Survey(NamedTuple):
    """`present`: by digest, with their true sizes."""

    missing: tuple[Blob, ...]
    present: dict[str, Blob]


class SizeLimit:
    """Refuses what cannot fit into the session's namespace, before the time is spent to read it."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def require(self, size_bytes: int, subject: str) -> None:
        """Raises: EncampError."""
        if size_bytes > _QUICKLY_READ_BYTES and 0 < self._limit_bytes < size_bytes:
            raise InvalidInput(
                f"{subject} is larger than the {size(self._limit_bytes)} that a namespace may upload; make it "
                "smaller, or raise `upload_limit_mb` on the servers",
                reason="upload_limit",
            )

    @cached_property
    def _limit_bytes(self) -> int:
        """0: the caller may not know."""
        with suppress(PermissionDenied, NotFound):
            return max((usage.limit_bytes for usage in call(self._session, api.UPLOAD_LIST).usage), default=0)
        return 0


def survey(session: Session, blobs: Iterable[Blob]) -> Survey:
    """Which blobs the namespace lacks. A size that is not known yet may be 0 or an estimate.

    Raises: EncampError, also if the missing ones would not fit.
    """
    asked = tuple(dict.fromkeys(blobs))
    sizes = call(session, api.UPLOAD_SURVEY, blobs=asked).present
    present = {digest: Blob(digest=digest, size=size) for digest, size in sizes.items()}
    return Survey(tuple(blob for blob in asked if blob.digest not in present), present)


def send(session: Session, blob: Blob, file: IO[bytes], progress: Progress = lambda done_bytes: None) -> int:
    """Send `blob.size` bytes from the file's current position. Returns how many bytes have travelled.

    The file need not be seekable. Raises: EncampError; Conflict with `reason="rewind"`, if the servers have lost a part
    of the blob and the file cannot go back.
    """
    source = _Source(file, blob)
    writes: deque[_Write] = deque()
    piece_bytes = _FIRST_PIECE_BYTES
    sent_bytes = 0
    offset = 0
    # the first response says how much the servers have already
    writes_max = 1
    has_skipped = False
    may_start_over = True
    while True:
        while not writes or (len(writes) < writes_max and offset < blob.size):
            content = source.read(offset, min(piece_bytes, blob.size - offset))
            piece = api.Piece(blob=blob, offset=offset, data=pack(content))
            offset += len(content)
            sent_bytes += len(piece.data)
            writes.append(_Write(session, (piece,), ends=(offset,)))
        write = writes.popleft()
        (end,) = write.ends
        try:
            (stored_bytes,) = write.offsets()
        except InvalidInput as error:
            # the wrong bytes may be those of an earlier attempt
            if not (error.details.get("reason") == "wrong_digest" and has_skipped and may_start_over):
                raise
            may_start_over = False
            stored_bytes = 0
        progress(stored_bytes)
        if stored_bytes == blob.size:
            return sent_bytes
        has_skipped = has_skipped or stored_bytes > end
        if not end <= stored_bytes <= offset:
            writes.clear()
            offset = stored_bytes
        writes_max = _WRITES_MAX
        piece_bytes = _next_size(piece_bytes, time.monotonic() - write.began_s)


def send_small(session: Session, blobs: Iterable[tuple[Blob, bytes]], progress: Progress) -> None:
    """Send many blobs of at most SMALL_BYTES in few requests. `progress` is told the bytes of all of them."""
    writes: deque[_Write] = deque()
    done_bytes = 0
    batches = _batches(blobs)
    while True:
        for pieces in islice(batches, _WRITES_MAX - len(writes)):
            writes.append(_Write(session, pieces, ends=tuple(piece.blob.size for piece in pieces)))
        if not writes:
            return
        done_bytes += sum(writes.popleft().offsets())
        progress(done_bytes)


def _batches(blobs: Iterable[tuple[Blob, bytes]]) -> Iterator[tuple[api.Piece, ...]]:
    pieces: list[api.Piece] = []
    batch_bytes = 0
    for blob, content in blobs:
        if len(pieces) == PIECES_MAX or batch_bytes + blob.size > 2 * SMALL_BYTES:
            yield tuple(pieces)
            pieces = []
            batch_bytes = 0
        pieces.append(api.Piece(blob=blob, data=pack(content)))
        batch_bytes += blob.size
    if pieces:
        yield tuple(pieces)


class _Write:
    """A request that travels while others do. `ends`: where its pieces end in their blobs."""

    def __init__(self, session: Session, pieces: tuple[api.Piece, ...], ends: tuple[int, ...]) -> None:
        self.ends = ends
        self.began_s = time.monotonic()
        self._repeat = partial(call, session, api.UPLOAD_WRITE, pieces=pieces)
        self._response = None
        with suppress(*_PASSING):
            self._response = session.begin(api.UPLOAD_WRITE, timeout_s=_CALL_S, pieces=pieces)

    def offsets(self) -> tuple[int, ...]:
        """Where the blobs continue. It is repeated after a failure, or if it has overtaken an earlier one."""
        with suppress(*_PASSING):
            if self._response is not None:
                offsets = self._response().offsets
                if all(offset >= end for offset, end in zip(offsets, self.ends, strict=True)):
                    return offsets
        return self._repeat().offsets


def commit(session: Session, upload: Upload) -> Upload:
    """Store the manifest, and return it with its id. Then a majority of the servers has all of its blobs.

    Raises: EncampError. If `lost_digests` names any for it, send those blobs again and repeat this.
    """
    check_upload(upload)
    return call(session, api.UPLOAD_PUT, upload=upload).upload


def lost_digests(error: EncampError) -> Sequence[str]:
    """The blobs for whose lack `commit` has failed."""
    is_about_blobs = error.details.get("reason") == "missing_blobs"
    return list(error.details["digests"]) if is_about_blobs else []


def find(session: Session, name_or_id: str) -> Upload:
    """Raises: NotFound."""
    return session.call(api.UPLOAD_GET, id=name_or_id).upload


def _next_size(piece_bytes: int, took_s: float) -> int:
    if took_s < _PIECE_S / 2:
        return min(2 * piece_bytes, WRITE_BYTES_MAX)
    return max(piece_bytes // 2, _PIECE_BYTES_MIN) if took_s > _PIECE_S else piece_bytes


def call[A](session: Session, operation: Operation[Any, A], **fields: Any) -> A:
    """Repeat a request through an election, a lost connection, and while the servers copy among themselves."""
    until = None
    copied_bytes = -1
    while True:
        try:
            return session.call(operation, timeout_s=_CALL_S, **fields)
        except _PASSING as error:
            details = error.details
            if details.get("reason") in ("disk_full", "missing_blobs") or details.get("too_old"):
                raise
            if until is None or details.get("copied_bytes", copied_bytes) != copied_bytes:
                copied_bytes = details.get("copied_bytes", copied_bytes)
                until = time.monotonic() + PATIENCE_S
            if time.monotonic() > until:
                raise
        time.sleep(_AGAIN_S)


class _Source:
    """The content of one blob, read from a file that may be a pipe."""

    def __init__(self, file: IO[bytes], blob: Blob) -> None:
        self._file = file
        self._blob = blob
        try:
            self._start: int | None = file.tell() if file.seekable() else None
        except AttributeError, OSError:
            # a member of a tar stream cannot even say that
            self._start = None
        self._position = 0

    def read(self, offset: int, count: int) -> bytes:
        """Raises: InvalidInput, Conflict."""
        if self._start is not None and offset != self._position:
            self._file.seek(self._start + offset)
            self._position = offset
        if offset < self._position:
            raise Conflict(
                f"the servers have lost the start of blob {self._blob.digest}; run the command again",
                reason="rewind",
            )
        while self._position < offset:
            self._take(min(offset - self._position, WRITE_BYTES_MAX))
        return self._take(count)

    def _take(self, count: int) -> bytes:
        content = bytearray()
        while len(content) < count:
            more = self._file.read(count - len(content))
            if not more:
                raise InvalidInput(
                    f"blob {self._blob.digest} ends after {self._position + len(content)} of its {self._blob.size} "
                    "bytes; its source was cut off, or has changed during the upload"
                )
            content += more
        self._position += count
        return bytes(content)
