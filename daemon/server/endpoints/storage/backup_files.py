"""HostVolume.FetchFile: reads one file or folder from a backup. The leader runs restic, so the node may be lost."""

import asyncio
import os
import posixpath

from daemon.aio.futures import all_or_cancel
from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.storage.path_mounts import subpath_in
from daemon.model.storage.snapshots import BackedUpFile, of_one_cluster
from daemon.model.storage.volume import DynamicVolume
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.volumes.placement import find_volume
from daemon.server.controllers.volumes.repositories import choose_snapshot, repositories_of
from daemon.server.endpoints.base import Endpoints, Parts
lazy from daemon.restic.client import Restic

_AT_ONCE = 2
#: without a named snapshot, so many of the newest ones are searched.
_SEARCHED_MAX = 30
_FRAME_BYTES = 256 * 1024


class BackupFileEndpoints(Endpoints):
    """The handler."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._readers = asyncio.Semaphore(_AT_ONCE)

    @handles(api.VOLUME_FETCH_FILE)
    async def fetch(self, request: api.FetchFileRequest, call: Call) -> None:
        """Send a `BackedUpFile`, and then the file's contents or the folder's tar archive. Raises: EncampError."""
        state = self._context.state
        volume = find_volume(state, request.namespace, request.id)
        subpath = _subpath(volume, request.path)
        rows = repositories_of(state, volume.namespace, volume.name, call)
        row = choose_snapshot(rows, volume, request.snapshot)
        if self._readers.locked():
            raise Conflict(f"{_AT_ONCE} other commands are reading backups; try again when one has ended")
        async with self._readers:
            restic = Restic(self._repositories.access(row))
            snapshots = await restic.snapshots()
            if request.snapshot:
                snapshots = [snapshot for snapshot in snapshots if snapshot.id == request.snapshot[:8]]
            else:
                snapshots = [snapshot for snapshot in snapshots if snapshot.id not in row.abandoned]
                snapshots = of_one_cluster(snapshots, request.cluster, state.volumes.writer, row.target)
            file = await restic.find_newest(snapshots[-_SEARCHED_MAX:], subpath)
            if file is None:
                searched = f"snapshot {request.snapshot}" if request.snapshot else "the newest snapshots"
                raise NotFound(
                    f'{subpath!r} is not in {searched} of volume "{volume.name}"; `encamp volume backups '
                    f"{volume.name}` lists all for -snapshot"
                )
            await call.stream.send(encode(file))
            await _send_contents(restic, file, call)


def _subpath(volume: DynamicVolume, path: str) -> str:
    """Raises: InvalidInput."""
    subpath = subpath_in(volume.host_path or "/", posixpath.join(volume.host_path or "/", path))
    if not subpath or "\0" in subpath:
        raise InvalidInput(
            f'{path[:200]!r} is no file or folder in the volume "{volume.name}"; give a path relative to its top'
        )
    return subpath


async def _send_contents(restic: Restic, file: BackedUpFile, call: Call) -> None:
    read_fd, write_fd = os.pipe()
    with open(read_fd, "rb", buffering=0) as reader, open(write_fd, "wb") as writer:

        async def dump() -> None:
            # closing this end lets the reading thread return, also after a failure
            with writer:
                await restic.dump(file.snapshot.id, file.path, writer)

        async def send() -> None:
            while frame := await in_thread(reader.read, _FRAME_BYTES):
                await call.stream.send(frame)

        await all_or_cancel([dump(), send()])
