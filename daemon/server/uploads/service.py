"""BlobService: what clients, nodes and other servers ask of this server's blobs."""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from weakref import WeakValueDictionary

from daemon.aio.scope import Scope
from daemon.api import uploads as api
from daemon.consensus.log import Log
from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import BLOBS_MAX, Blob, Upload, check_blob, check_config
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.peers import Peers
from daemon.server.context import ServerContext
from daemon.server.uploads.copies import FETCH_WAIT_S, Copies, copying
from daemon.server.uploads.files import BlobFiles, BlobKey
from daemon.server.uploads.keeper import Keeper
from daemon.server.uploads.limits import Usage
from daemon.server.uploads.store import BlobStore, check_pieces
from plugins.sizes import size


class BlobService:
    """Its tasks belong to `scope`."""

    def __init__(
        self,
        context: ServerContext,
        log_: Log,
        servers: tuple[Directory, Peers],
        scope: Scope,
        *,
        directory: Path,
        limit_bytes: int,
        result_limit_bytes: int,
    ) -> None:
        self._context = context
        self._limit_bytes = limit_bytes
        self._result_limit_bytes = result_limit_bytes
        me = self._me = servers[0].record(log_)
        self.store = BlobStore(context, BlobFiles(directory), scope, me.name or me.id[:8])
        self.copies = Copies(self.store, log_, *servers, scope)
        self.keeper = Keeper(context, log_, self.store, self.copies)
        self._in_order: WeakValueDictionary[BlobKey, asyncio.Lock] = WeakValueDictionary()
        scope.keep("uploads", self.keeper.run)

    def usage(self, namespace: str) -> Usage:
        """Raises: NotFound."""
        space = self._context.state.uploads.space(namespace)
        manifests = self.keeper.of_manifests()
        listed = {key.digest: blob.size for key, blob in manifests.items() if key.space == space}
        leased = self.store.leases.unfinished(space)
        unfinished = {digest: size for digest, size in leased.items() if digest not in listed}
        return Usage(namespace, self._limit_bytes, listed, unfinished)

    # ---- clients, at the leader ----

    async def survey(self, namespace: str, blobs: Sequence[Blob]) -> dict[str, int]:
        """The sizes of those that are here. Raises: InvalidInput or Unavailable, if the others would not fit."""
        if len(blobs) > BLOBS_MAX:
            raise InvalidInput(f"an upload may have at most {BLOBS_MAX} layers or parts")
        for blob in blobs:
            check_blob(blob)
        space = self._context.state.uploads.space(namespace)
        sizes = {blob.digest: blob.size for blob in blobs}
        held = await self.store.hold(space, sizes)
        present = {digest: stored.size for digest, stored in held.items() if stored.is_complete}
        missing = [blob for blob in dict.fromkeys(blobs) if blob.digest not in present]
        self.usage(namespace).require_room(missing)
        needed_bytes = sum(max(0, blob.size - held[blob.digest].size) for blob in missing)
        async with self.copies.yielding_if_full(needed_bytes):
            await self.store.require_room(needed_bytes)
        return present

    async def write(self, namespace: str, pieces: Sequence[api.Piece]) -> list[int]:
        """Store pieces here and on the followers. Returns where each blob continues."""
        check_pieces(pieces)
        space = self._context.state.uploads.space(namespace)
        self.usage(namespace).require_room([piece.blob for piece in pieces])
        # a client sends the next pieces of a blob before this one is stored
        key = BlobKey(space, pieces[0].blob.digest if pieces else "")
        async with self._in_order.setdefault(key, asyncio.Lock()):
            return await self._write(space, pieces)

    async def write_result(self, namespace: str, piece: api.Piece) -> int:
        """Like `write`. When it returns the blob's size, a majority of the servers holds the blob."""
        check_pieces([piece])
        space = self._context.state.uploads.results_space(namespace)
        key = BlobKey(space, piece.blob.digest)
        unfinished = self.store.leases.unfinished(space)
        self.keeper.results.require_room(key, piece.blob, unfinished, self._result_limit_bytes)
        (offset,) = await self._write(space, [piece])
        if offset == piece.blob.size:
            await self.copies.require_majority(space, [piece.blob])
        return offset

    async def _write(self, space: str, pieces: Sequence[api.Piece]) -> list[int]:
        for piece in pieces:
            await self._catch_up(space, piece)
        passed_on = self.copies.pass_on(space, pieces)
        async with self.copies.yielding_if_full(sum(piece.blob.size - piece.offset for piece in pieces)):
            results = await self.store.write(space, pieces)
        await self.copies.keep_pace(passed_on)
        return [stored.size for stored in results]

    async def _catch_up(self, space: str, piece: api.Piece) -> None:
        """A new leader may have less of a blob than the other servers. Raises: Unavailable."""
        key = BlobKey(space, piece.blob.digest)
        if not piece.offset or (await self.store.stored(key)).size >= piece.offset:
            return
        done, _ = await asyncio.wait([self.copies.fetch(space, piece.blob)], timeout=FETCH_WAIT_S)
        if not done:
            raise copying((await self.store.stored(key)).size)

    async def secure(self, space: str, upload: Upload) -> None:
        """Return when the upload is sound, and a majority holds its blobs. Raises: EncampError."""
        here = await self.copies.hold(space, upload.blobs)
        if not here.is_complete:
            raise copying(here.stored_bytes)
        for variant in upload.variants:
            config = await self.store.content(space, variant.config)
            await asyncio.to_thread(check_config, variant, config)
        await self.copies.require_majority(space, upload.blobs)

    async def removal_obstacle(self, leaving_id: str) -> str:
        """Why this server should stay a little longer, or "": a majority of the others needs all blobs first."""
        backlogs = await self.copies.backlogs(leaving_id)
        if self._me.id != leaving_id:
            backlogs[self._me.name] = await self.keeper.backlog()
        behind = {name: backlog for name, backlog in backlogs.items() if backlog is None or backlog.blobs}
        if not behind or 2 * len(behind) < len(backlogs):
            return ""
        states = [
            f"{name} has yet to copy {size(backlog.size_bytes)}" if backlog else f"{name} does not respond"
            for name, backlog in sorted(behind.items())
        ]
        return f"the other servers may need its uploads ({', '.join(states)}); run the command again later"

    # ---- nodes and other servers ----

    async def read_here(self, request: api.ServerReadBlobRequest) -> bytes:
        """A packed piece, or b""."""
        if request.is_suspect:
            await self.store.verify(BlobKey(request.space, request.blob.digest))
        return await self.store.read(
            request.space, request.blob, request.offset, accepts_partial=request.accepts_partial
        )

    async def read_anywhere(self, request: api.ServerReadBlobRequest) -> bytes:
        """A packed piece. Raises: NotFound, Unavailable."""
        data = await self.read_here(request)
        if data:
            return data
        if BlobKey(request.space, request.blob.digest) not in self.keeper.lacking:
            self.keeper.wake()
        return await self.copies.read_elsewhere(request)

    async def take(self, space: str, pieces: Sequence[api.Piece]) -> None:
        """Store what the leader passes on. After a gap, fetch what is missing."""
        for piece, stored in zip(pieces, await self.store.write(space, pieces), strict=True):
            if stored.size < piece.offset:
                self.copies.fetch(space, piece.blob)
