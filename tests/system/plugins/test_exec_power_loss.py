"""The exec driver after a power loss, which leaves files that were not synced empty, truncated or missing."""

import os
from pathlib import Path

import pytest

from plugins.exec_driver import etc
from plugins.exec_driver.driver import with_own_files
from plugins.exec_driver.root import Piece
from tests.support.disks import disk
from tests.system.plugins.test_exec_isolation import play, shell

pytestmark = [pytest.mark.root, pytest.mark.runc]

DAMAGE = {
    "intact": lambda file: None,
    "empty": lambda file: os.truncate(file, 0),
    "truncated": lambda file: os.truncate(file, file.stat().st_size // 2),
    "zeros": lambda file: file.write_bytes(bytes(file.stat().st_size)),
    "missing": Path.unlink,
}


@pytest.mark.parametrize("is_recorded", [True, False])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_task_starts_again_whatever_is_left_of_its_container(tmp_path, damage, is_recorded):
    async def story(bench):
        driver = bench.driver
        task = bench.task(shell("echo started"))
        await driver.start(task)
        await driver.wait(task.id)
        files = [file for file in driver.context.data_dir.glob("runtime/*/*") if file.is_file()]
        assert files
        for file in files:
            DAMAGE[damage](file)

        if is_recorded:
            await driver.destroy(task.id)
        else:
            # the supervisor's record of the task is not synced either
            await driver.supervisor.destroy(task.id)
        await driver.start(task)
        await driver.wait(task.id)
        await driver.destroy(task.id)
        assert bench.log(task, "stdout") == b"started\n" * 2
        assert list(driver.context.data_dir.glob("runtime/*")) == []

    play(tmp_path, story)


def cut_power(data):
    """Any fsync commits the journal, with the names of all new files but without their contents."""
    with (data.place / "other").open("wb") as other:
        os.fsync(other)
    data.lose_power()
    data.replug()


def test_the_shared_etc_is_complete_after_a_power_loss(tmp_path, monkeypatch):
    with disk(tmp_path / "data", 200) as data:
        etc.PublicEtc(data.place / "etc", data.place / "bundles").pieces()
        cut_power(data)
        monkeypatch.setattr(etc, "boot_id", lambda: "the next boot")
        copy = etc.PublicEtc(data.place / "etc", data.place / "bundles").pieces()[0]
        assert Path(copy.host, "nsswitch.conf").read_text() == Path("/etc/nsswitch.conf").read_text()


def test_the_own_etc_of_a_task_is_complete_after_a_power_loss(tmp_path):
    (tmp_path / "public/ssl").mkdir(parents=True)
    (tmp_path / "public/ssl/cert").write_text("of the node")
    pieces = [Piece("/etc", str(tmp_path / "public"), True)]
    with disk(tmp_path / "data", 16) as data:
        own = data.place / "task/etc"
        own.mkdir(parents=True)
        (own / "motd").touch()
        with_own_files(pieces, str(own.parent))
        cut_power(data)
        with_own_files(pieces, str(own.parent))
        assert {file.name: file.read_text() for file in (own / "ssl").iterdir()} == {"cert": "of the node"}
