"""What the node of a primary removes from the archive, with the real restic. The test plays the servers."""

import asyncio
import struct
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from daemon.api.databases import ArchiveOrder, Duty
from daemon.model.storage.backup import RepositoryAccess
from daemon.model.storage.wal_archive import SPOOL
from daemon.node.volumes.archiver import Archiver
from daemon.node.volumes.log_repository import log_repository, uploads_in

SIZE = 1024


async def upload(folder, order, *numbers):
    """One attempt of an instance, whose server finishes these segments one after the other."""
    waiting, is_done = list(numbers), asyncio.Event()

    async def answer(_, request, **__):
        assert not request.archive.error
        if not waiting:
            is_done.set()
            await asyncio.Future()
        number = waiting.pop(0)
        header = struct.pack("=8xQ16xI", number * SIZE, SIZE)
        (folder / SPOOL / f"{number:024X}").write_bytes(header.ljust(SIZE, b"\0"))
        return order

    (folder / SPOOL).mkdir(exist_ok=True)
    site = SimpleNamespace(
        stills=folder / "stills",
        identity=SimpleNamespace(node_id="n", secret_id="s"),
        server=SimpleNamespace(call=answer),
        config=SimpleNamespace(name="n", state_path=folder),
    )
    volumes = SimpleNamespace(path=AsyncMock(return_value=str(folder)))
    async with asyncio.timeout(120), asyncio.TaskGroup() as tasks:
        running = tasks.create_task(Archiver(site, volumes, "a").run())
        await is_done.wait()
        running.cancel()
    for path in (folder / SPOOL).iterdir():
        path.unlink()


@pytest.mark.long
async def test_only_the_own_log_from_before_the_kept_backups_is_removed(tmp_path):
    access = RepositoryAccess(location=f"{tmp_path}/repository", password="p")
    order = ArchiveOrder(
        storage_id="v", duty=Duty.UPLOAD, line="1", access=access, cluster="own", removable=("own",)
    )
    await upload(tmp_path, replace(order, cluster="other"), 1)
    await upload(tmp_path, order, 2)
    kept_from_ns = time.time_ns()
    await upload(tmp_path, order, 3, 4)
    await upload(tmp_path, replace(order, kept_from_ns=kept_from_ns), 5)

    restic = log_repository(access, tmp_path)
    left = []
    for each in await uploads_in(restic):
        await restic.restore(each.id, f"{tmp_path}/{each.id}", lambda *_: None)
        left.append(sorted(int(path.name, 16) for path in (tmp_path / each.id / "log").iterdir()))
    assert left == [[1], [3, 4], [5]]
