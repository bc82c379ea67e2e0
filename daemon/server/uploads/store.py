"""BlobStore: the blobs of this server alone. It keeps the work on files out of the event loop.

Theory: whatever changes a blob, or promises to keep it, holds the blob's lock. So no blob is removed between the look
at its file and its new lease.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import AsyncExitStack
from itertools import batched
from pathlib import Path
from weakref import WeakValueDictionary

from daemon.aio.scope import Scope
from daemon.aio.threads import in_thread
from daemon.api.uploads import Piece
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.storage.upload import Blob, check_blob
from daemon.rpc.pieces import PIECES_MAX, READ_BYTES, WRITE_BYTES_MAX, pack, unpack
from daemon.server.context import ServerContext
from daemon.server.uploads.files import BlobFiles, BlobKey, Stored
from daemon.server.uploads.leases import Leases
from plugins.disk_full import NO_SPACE
from plugins.sizes import size

log = logging.getLogger("encamp.uploads")


#: threads that move blobs at once, which also bounds their memory.
_THREADS = 3
#: a file that was found intact is not read again for so long, whoever suspects it.
_TRUSTED_S = 60.0


class BlobStore:
    """An OSError is raised as Unavailable, with `reason="disk_full"` where that is the cause."""

    def __init__(self, context: ServerContext, files: BlobFiles, scope: Scope, name: str) -> None:
        """`name`: of this server, for messages."""
        self._context = context
        self.files = files
        self._scope = scope
        self._name = name
        self.leases = Leases()
        self._locks: WeakValueDictionary[BlobKey, asyncio.Lock] = WeakValueDictionary()
        self._threads = asyncio.Semaphore(_THREADS)
        self._verifying: dict[BlobKey, asyncio.Task[None]] = {}
        self.verified_at_s: dict[BlobKey, float] = {}
        #: called when a damaged file was removed.
        self.on_damage: Callable[[], None] = lambda: None

    def _lock(self, key: BlobKey) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())

    async def _on_disk[**P, T](self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        try:
            async with self._threads:
                return await in_thread(work, *args, **kwargs)
        except OSError as error:
            if error.errno in NO_SPACE:
                raise self._full(error.strerror or "it is full") from None
            raise Unavailable(f"server {self._name} cannot use {self.files.directory}: {error}") from None

    def _full(self, why: str) -> Unavailable:
        return Unavailable(
            f"the disk of server {self._name} has no room for the upload: {why}. Free some space there, or remove "
            "uploads with `encamp image delete`",
            reason="disk_full",
        )

    async def room_bytes(self) -> int:
        return await self._on_disk(self.files.room_bytes)

    async def require_room(self, needed_bytes: int) -> None:
        room_bytes = await self.room_bytes()
        if needed_bytes > room_bytes:
            raise self._full(f"it needs {size(needed_bytes)}, and {size(room_bytes)} are free beside the log")

    async def scan(self) -> dict[BlobKey, Stored]:
        """All files. Those that are new to this process get a lease."""
        blobs = await self._on_disk(self.files.scan)
        now_s = self._context.clock.mono_s()
        for key, stored in blobs.items():
            self.leases.adopt(key, stored.size, now_s)
        return blobs

    async def stored(self, key: BlobKey) -> Stored:
        return await self._on_disk(self.files.stored, key)

    async def hold(self, space: str, digests: Iterable[str]) -> dict[str, Stored]:
        """What there is of each blob. That is kept for a day."""
        held = {}
        # in one order, so that no two callers wait for each other
        for some in batched(sorted({*digests}), PIECES_MAX, strict=False):
            keys = [BlobKey(space, digest) for digest in some]
            async with AsyncExitStack() as locks:
                for key in keys:
                    await locks.enter_async_context(self._lock(key))
                found: list[Stored] = await self._on_disk(list, map(self.files.stored, keys))
                for key, stored in zip(keys, found, strict=True):
                    held[key.digest] = stored
                    self._renew(key, stored)
        return held

    def _renew(self, key: BlobKey, stored: Stored) -> None:
        if stored != Stored():
            self.leases.renew(key, stored.size, self._context.state.index, self._context.clock.mono_s())

    async def write(self, space: str, pieces: Sequence[Piece], *, leases: bool = True) -> list[Stored]:
        """Returns what there is of each piece's blob afterwards. Raises: InvalidInput."""
        check_pieces(pieces)
        results = []
        left_bytes = WRITE_BYTES_MAX
        for piece in pieces:
            key = BlobKey(space, piece.blob.digest)
            async with self._lock(key):
                try:
                    stored, unpacked_bytes = await self._on_disk(self._append, space, piece, left_bytes)
                except InvalidInput, Unavailable:
                    if await self.stored(key) == Stored():
                        self.leases.forget(key)
                    raise
                if leases:
                    self._renew(key, stored)
                if stored.is_complete:
                    # its digest was just computed, so only a suspicion is a reason to read it soon
                    self.verified_at_s.setdefault(key, self._context.clock.mono_s() - _TRUSTED_S)
            left_bytes -= unpacked_bytes
            results.append(stored)
        return results

    def _append(self, space: str, piece: Piece, bytes_max: int) -> tuple[Stored, int]:
        content = unpack(piece.data, min(bytes_max, piece.blob.size - piece.offset))
        return self.files.append(space, piece.blob, piece.offset, content), len(content)

    async def read(self, space: str, blob: Blob, offset: int, *, accepts_partial: bool = False) -> bytes:
        """The packed piece at this offset; b"" if this server lacks it. Raises: InvalidInput."""
        if not 0 <= offset <= blob.size:
            raise InvalidInput(f"blob {blob.digest} has no byte {offset}")
        return await self._on_disk(self._read, BlobKey(space, blob.digest), blob, offset, accepts_partial)

    def _read(self, key: BlobKey, blob: Blob, offset: int, accepts_partial: bool) -> bytes:
        count = min(READ_BYTES, blob.size - offset)
        content = self.files.read(key, offset, count, accepts_partial=accepts_partial)
        is_usable = len(content) == count or (accepts_partial and content)
        return pack(content) if is_usable else b""

    async def content(self, space: str, blob: Blob) -> bytes:
        """All of a small blob."""
        return await self._on_disk(self.files.read, BlobKey(space, blob.digest), 0, blob.size)

    async def verify(self, key: BlobKey) -> None:
        """Remove the file if it is damaged. The check continues when its caller gives up."""
        verified_at_s = self.verified_at_s.get(key)
        if verified_at_s is not None and self._context.clock.mono_s() < verified_at_s + _TRUSTED_S:
            return
        if key not in self._verifying:
            self._verifying[key] = self._scope.spawn(self._verify(key), "check of a blob")
        await asyncio.wait([self._verifying[key]])

    async def _verify(self, key: BlobKey) -> None:
        try:
            # reading a large file takes seconds, for which no upload should wait
            if await self._on_disk(self.files.verify, key):
                self.verified_at_s[key] = self._context.clock.mono_s()
                return
            async with self._lock(key):
                if not (await self.stored(key)).is_complete or await self._on_disk(self.files.verify, key):
                    return
                log.error(
                    "%s is damaged; it is removed, and copied from another server", self.files.path(key)
                )
                await self._on_disk(self.files.remove, key)
            self.on_damage()
        except Unavailable as error:
            log.warning("blob %s was not checked: %s", key.digest, error)
        finally:
            del self._verifying[key]

    async def adopt(self, key: BlobKey, source: Path) -> bool:
        """See `BlobFiles.adopt`."""
        async with self._lock(key):
            return await self._on_disk(self.files.adopt, key, source)

    async def remove_if(self, key: BlobKey, is_garbage: Callable[[BlobKey], bool]) -> None:
        async with self._lock(key):
            if is_garbage(key):
                await self._on_disk(self.files.remove, key)
                self.leases.forget(key)
                self.verified_at_s.pop(key, None)


def check_pieces(pieces: Sequence[Piece]) -> None:
    """Raises: InvalidInput."""
    if len(pieces) > PIECES_MAX:
        raise InvalidInput(f"a request may have at most {PIECES_MAX} pieces")
    for piece in pieces:
        check_blob(piece.blob)
        if not 0 <= piece.offset <= piece.blob.size:
            raise InvalidInput(f"blob {piece.blob.digest} has no byte {piece.offset}")
