"""ClientVolume.*: what servers ask a node about the data of its volumes."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.model.errors import Conflict, DeadlineExceeded, InvalidInput, Unavailable
from daemon.model.storage.seeds import ABSENT
from daemon.node.volumes.manager import VolumeManager
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.stream import Stream
lazy from daemon.fetch.compression import Damaged
lazy from daemon.fetch.tar_streams import gathered
lazy from daemon.node.volumes import seeded
lazy from daemon.node.volumes.archives import export, import_
lazy from daemon.node.volumes.mirror import answer, disk_bytes
lazy from daemon.node.volumes.spare_room import room_bytes
lazy from daemon.postgres.volume import has_unlogged_rows

#: how long an import waits for the next part of its archive.
_SILENCE_S = 600.0


class VolumeEndpoints:
    """The handlers. They import their modules on first use."""

    def __init__(self, manager: Callable[[], VolumeManager], volumes_path: Path) -> None:
        self._manager = manager
        self._volumes_path = volumes_path

    @handles(api.READ_FILES)
    async def read(self, request: api.NodeVolumeRequest, call: Call) -> api.FilePage:
        """ClientVolume.Read."""
        if request.query.lists_images:
            return api.FilePage(images=await self._manager().images(request.storage_id))
        path = await self._manager().path(request.storage_id)
        try:
            return await asyncio.to_thread(answer, path, request.query)
        except (OSError, ValueError) as error:
            raise Conflict(f"the source node cannot read the volume: {error}") from error

    @handles(api.MEASURE_VOLUME)
    async def measure(self, request: api.NodeVolumeRequest, call: Call) -> api.VolumeMeasure:
        """ClientVolume.Measure."""
        path = await self._manager().path(request.storage_id) if request.storage_id else ""
        with _explained("the disk cannot be measured"):
            return await asyncio.to_thread(self._measure, path)

    def _measure(self, path: str) -> api.VolumeMeasure:
        return api.VolumeMeasure(
            used_bytes=disk_bytes(path) if path else 0,
            has_unlogged_rows=bool(path) and has_unlogged_rows(Path(path)),
            room_bytes=room_bytes(self._volumes_path),
        )

    @handles(api.CHECK_SEED)
    async def check_seed(self, request: api.NodeVolumeRequest, call: Call) -> api.SeedResponse:
        """ClientVolume.CheckSeed: the files in which a job's seed conflicts with the volume's data."""

        def compare(path: str) -> list[str]:
            # without a seed, the conflicts are the non-empty folders that new mounts would hide
            if request.hidden or not request.digests:
                return seeded.filled(path, request.hidden)
            with seeded.opened(path) as volume:
                conflicts = volume.conflicts(request.digests)
                # `wins`: whether the job's files shall replace the conflicting ones at the next merge
                if request.wins is not None:
                    winners = conflicts if request.wins else ()
                    volume.prefer({each: request.digests.get(each, ABSENT) for each in winners})
                return conflicts

        path = await self._manager().path(request.storage_id)
        with _explained("the volume cannot be compared with the job's files"):
            conflicts = await asyncio.to_thread(compare, path)
        is_vacant = await self._manager().is_vacant(request.storage_id)
        return api.SeedResponse(conflicts=tuple(conflicts), is_vacant=is_vacant)

    @handles(api.READ_ARCHIVE)
    async def export(self, request: api.NodeVolumeRequest, call: Call) -> None:
        """ClientVolume.Export: frames of raw bytes."""
        async with self._manager().kept(request.storage_id) as path:
            with _explained("the volume cannot be exported"), closing(export(path, request.path)) as pieces:
                frames = gathered(pieces)
                while frame := await in_thread(lambda: next(frames, b"")):
                    await call.stream.send(frame)

    @handles(api.WRITE_ARCHIVE)
    async def import_(self, request: api.NodeVolumeRequest, call: Call) -> None:
        """ClientVolume.Import: unpack the stream's frames in a thread, and respond with the warnings."""
        loop = asyncio.get_running_loop()

        def next_frame() -> bytes:
            return asyncio.run_coroutine_threadsafe(_frame(call.stream), loop).result()

        def unpack(path: str) -> list[str]:
            frames = iter(next_frame, b"")
            with _explained("nothing was imported"):
                return import_(path, frames, is_restricted=request.is_restricted)

        async with self._manager().unused(request.storage_id) as path:
            # a thread of its own: slow callers must not use up the threads that tasks need to start
            with ThreadPoolExecutor(1, "import") as pool:
                work = loop.run_in_executor(pool, unpack, path)
                try:
                    warnings = await asyncio.shield(work)
                except asyncio.CancelledError:
                    call.stream.finish(Unavailable("the import was interrupted"))
                    # the volume stays locked until the thread has cleaned up
                    while not work.done():
                        with suppress(asyncio.CancelledError):
                            await asyncio.wait([work])
                    work.exception()  # retrieved, so that asyncio does not log it
                    raise
        await call.stream.send("\n".join(warnings).encode())


async def _frame(stream: Stream) -> bytes:
    try:
        frame = await asyncio.wait_for(stream.recv(), _SILENCE_S)
    except TimeoutError:
        raise DeadlineExceeded(f"nothing was imported: no data has arrived for {_SILENCE_S:g} s") from None
    if frame is None:
        raise InvalidInput("nothing was imported: the sender has not confirmed the end of the archive")
    return frame


@contextmanager
def _explained(what: str) -> Iterator[None]:
    try:
        yield
    except Damaged as error:
        raise InvalidInput(f"{what}: the archive is damaged: {error}") from None
    except (OSError, ValueError) as error:
        raise Conflict(f"{what}: {error}") from None
