"""The cache of folders and environments makes each once, stays within its bound, and keeps what is in use."""

import asyncio
import shutil

import pytest

from daemon.node.disk.flush import Flusher
from daemon.node.workspaces.cache import WorkspaceCache

pytestmark = pytest.mark.real_time
ENTRY_BYTES = 1 << 20


class Node:
    def __init__(self, directory):
        self.directory = directory
        self.allocs = set()
        self.made = []
        self.restart()

    def restart(self):
        flusher = Flusher(lambda path: None)
        self.cache = WorkspaceCache(self.directory, int(2.5 * ENTRY_BYTES), flusher, self.allocs.__contains__)

    async def get(self, key, alloc_id):
        async def make(staging):
            self.made.append(key)
            (staging / "data").mkdir()
            (staging / "data" / "library").write_bytes(b"x" * ENTRY_BYTES)
            if key == "broken":
                raise OSError("it cannot be built")

        self.allocs.add(alloc_id)
        return await self.cache.get(key, alloc_id, make)


@pytest.fixture
def node(tmp_path, monkeypatch):
    empty_disk = shutil.disk_usage(tmp_path)._replace(used=0)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: empty_disk)
    return Node(tmp_path / "cache")


async def test_many_tasks_share_one_build(node):
    paths = await asyncio.gather(*(node.get("env", f"alloc{number}") for number in range(5)))
    assert node.made == ["env"]
    assert len(set(paths)) == 1


async def test_only_unused_entries_go_also_after_a_restart(node):
    in_use = await node.get("busy", "running")
    node.restart()
    paths = []
    for number in range(4):
        paths.append(await node.get(f"env{number}", f"alloc{number}"))
        await node.cache.release(f"alloc{number}")
    assert in_use.exists()
    assert [path.exists() for path in paths] == [False, False, False, True]


async def test_a_failed_build_leaves_nothing(node):
    for _ in range(2):
        with pytest.raises(OSError, match="cannot be built"):
            await node.get("broken", "alloc")
    assert not list(node.directory.rglob("library"))
