"""The node's end of a base backup, with a stand-in for the database's container."""

import os
from types import SimpleNamespace

import pytest

from daemon.model.errors import Conflict
from daemon.node.volumes import archives, base_backup
from plugins.driver import ExitResult


class Instance:
    """Its own runner and driver."""

    is_leaving = False
    placed = SimpleNamespace(
        alloc=SimpleNamespace(id="0123456789"),
        group=SimpleNamespace(postgres=True, tasks=[SimpleNamespace(name="db", lifecycle=None)]),
    )

    def __init__(self, pieces, complaint=b""):
        self._pieces, self._complaint = pieces, complaint

    def running(self, task):
        return self, task

    def driver(self):
        return self

    async def exec(self, task_id, argv, *, tty, io):
        for piece in self._pieces:
            await io.output("stdout", piece)
        await io.output("stderr", self._complaint)
        return ExitResult(exit_code=1 if self._complaint else 0)


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "volume").mkdir()
    (tmp_path / "volume/table").write_bytes(os.urandom(4 << 20))
    return tmp_path / "volume"


async def take(volume, instance):
    site = SimpleNamespace(users=lambda _: [instance])
    await base_backup.take_base_backup(site, None, str(volume), str(volume.with_name("copy")))


@pytest.mark.parametrize("checks_passed", [0, 2], ids=["at once", "meanwhile"])
async def test_a_disk_that_gets_too_full_ends_the_copy(volume, monkeypatch, checks_passed):
    spares = iter([0] * checks_passed)
    monkeypatch.setattr(base_backup, "spare_bytes", lambda _: next(spares, 1 << 60))
    with pytest.raises(Conflict, match="free some space"):
        await take(volume, Instance(list(archives.export(str(volume)))))
    assert not os.listdir(volume.with_name("copy"))


async def test_the_complaint_of_the_database_is_the_error(volume):
    half = b"".join(archives.export(str(volume)))[: 2 << 20]
    with pytest.raises(Conflict, match="has failed: no more connections"):
        await take(volume, Instance([half], b"no more connections"))
