"""Backups. They pass through temporary files: a checksum precedes a download, and an upload is checked before use."""

import asyncio
import base64
import hashlib
import tempfile
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import IO

from starlette.responses import Response, StreamingResponse

from daemon.aio.threads import in_thread
from daemon.api.snapshots import SNAPSHOT_RESTORE, SNAPSHOT_SAVE, SnapshotRestored
from daemon.http.bodies import BODY_S
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.model.base import decode
from daemon.model.errors import Unavailable
from daemon.rpc.stream import Stream
lazy from daemon.consensus.snapshot_archive import read_backup, write_archive
lazy from daemon.consensus.snapshot_file import FileWriter
lazy from daemon.state.snapshots.reader import Pieces

SNAPSHOT_BYTES_MAX = 4 * 2**30
_CHUNK_BYTES = 2**18


@route(SNAPSHOT_SAVE)
async def save(exchange: Exchange) -> Response:
    """A backup of the whole state, as an archive; the header `Digest` has its checksum."""
    with ExitStack() as until_sent:
        try:
            file = until_sent.enter_context(tempfile.TemporaryFile())
            index = await _download(exchange, file)
        except OSError as error:
            raise _no_room(error) from error
        size = file.tell()
        file.seek(0)
        digest = await in_thread(lambda: hashlib.file_digest(file, "sha256").digest())
        until_sent.pop_all()
    headers = {
        "Digest": f"sha-256={base64.b64encode(digest).decode()}",
        "Content-Length": str(size),
        "X-Nomad-Index": str(index),
    }
    return StreamingResponse(_chunks(file), headers=headers, media_type="application/x-gzip")


async def _download(exchange: Exchange, target: IO[bytes]) -> int:
    """Write the archive, and return the index of its state."""
    pieces = Pieces()
    with tempfile.TemporaryDirectory() as folder, FileWriter(Path(folder, "state")) as writer:
        async with exchange.stream(SNAPSHOT_SAVE) as stream:
            while (piece := await stream.recv()) is not None:
                await in_thread(pieces.take, piece)
                await in_thread(writer.add, piece)
        index = pieces.finish().index
        await in_thread(writer.finish)
        await in_thread(write_archive, writer.path, index, target)
    return index


def _chunks(file: IO[bytes]) -> Iterator[bytes]:
    with file:
        file.seek(0)
        yield from iter(lambda: file.read(_CHUNK_BYTES), b"")


@route(SNAPSHOT_RESTORE, is_raw=True)
async def restore(exchange: Exchange) -> Response:
    """Replace the whole state with the backup in the body. A damaged one changes nothing. Deleted tokens return only
    with `revive_tokens`; `rehearsal` makes a copy that has no effect outside."""
    wishes = {"revives_tokens": exchange.flag("revive_tokens"), "is_rehearsal": exchange.flag("rehearsal")}
    async with exchange.stream(SNAPSHOT_RESTORE, **wishes) as stream:
        # the servers refuse a caller without the right at once, which ends the upload
        upload, answer = (
            asyncio.ensure_future(_upload(exchange, stream)),
            asyncio.ensure_future(stream.recv()),
        )
        try:
            _, last = await asyncio.gather(upload, answer)
        finally:
            upload.cancel()
            answer.cancel()
            await asyncio.gather(upload, answer, return_exceptions=True)
    if last is None:
        raise Unavailable("the servers did not confirm the restore; check the state of the cluster")
    return Response(headers={"X-Nomad-Index": str(decode(last, SnapshotRestored).index)})


async def _upload(exchange: Exchange, stream: Stream) -> None:
    try:
        with tempfile.TemporaryFile() as file:
            await _receive(exchange, file)
            await in_thread(lambda: deque(_pieces(file), maxlen=0))
            pieces = _pieces(file)
            while (piece := await in_thread(next, pieces, None)) is not None:
                await stream.send(piece)
    except OSError as error:
        raise _no_room(error) from error
    stream.end()


async def _receive(exchange: Exchange, file: IO[bytes]) -> None:
    try:
        async with asyncio.timeout(BODY_S) as limit:
            async for chunk in exchange.connection.stream():
                if file.tell() + len(chunk) > SNAPSHOT_BYTES_MAX:
                    raise HttpError(413, f"a snapshot may have at most {SNAPSHOT_BYTES_MAX} bytes over HTTP")
                await in_thread(file.write, chunk)
                limit.reschedule(asyncio.get_running_loop().time() + BODY_S)
    except TimeoutError:
        raise HttpError(408, f"nothing of the snapshot has arrived for {BODY_S:g} s") from None


def _pieces(file: IO[bytes]) -> Iterator[bytes]:
    file.seek(0)
    return read_backup(file, "the body")


def _no_room(error: OSError) -> Unavailable:
    return Unavailable(
        f"the agent cannot keep the snapshot in {tempfile.gettempdir()}: {error.strerror}; set TMPDIR for the agent, "
        "or use `encamp operator snapshot`"
    )
