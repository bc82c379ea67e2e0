"""Binds of places that tasks may change: the container gets what was looked at, whatever stands there by then."""

import asyncio
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace

from plugins.docker_driver.create import container_name
from plugins.docker_driver.driver import DockerDriver
from plugins.docker_driver.pins import sees_our_mounts
from plugins.driver import DriverError
from plugins.mounts import make_shared, mounts_below, unmount_below
from tests.support.dockerkit import Drivers, MakeTask, log_text
from tests.support.images import BUSYBOX
from tests.system.plugins.docker_driver.test_features import END_S, output

pytestmark = [pytest.mark.docker, pytest.mark.root]


@pytest.fixture(autouse=True)
def _engine_beside_us(docker_engine: str) -> None:
    if not sees_our_mounts():
        pytest.skip("the engine does not see the mounts of this process")


async def test_directories_and_files_of_the_allocation(driver: DockerDriver, make_task: MakeTask) -> None:
    task = make_task(
        "cat /conf; echo x > /shared/new; echo y > /made/new; (echo z > /conf) 2>/dev/null || echo read-only",
        config={"volumes": ["local/conf:/conf:ro", "../alloc/data:/shared", "made/deep:/made"]},
    )
    root = Path(task.task_dir)
    (root / "local/conf").write_text("configured\n")
    binds = driver.context.data_dir / "binds"
    assert await output(driver, task) == "configured\nread-only\n"
    assert (Path(task.alloc_dir) / "data/new").read_text() == "x\n"
    assert (root / "made/deep/new").read_text() == "y\n"
    assert len(mounts_below(binds)) == 3
    await driver.destroy(task.id)
    assert mounts_below(binds) == [] and list(binds.iterdir()) == []


async def test_a_disk_below_a_source_stays_mounted_when_the_container_is_gone(driver, make_task, tmp_path):
    # as under systemd, where all mounts are shared
    make_shared(tmp_path)
    try:
        task = make_task("cat /shared/disk/photo", config={"volumes": ["../alloc/data:/shared"]})
        disk = Path(task.alloc_dir) / "data/disk"
        disk.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "disk", disk], check=True)
        (disk / "photo").write_text("beach\n")
        assert await output(driver, task) == "beach\n"
        await driver.destroy(task.id)
        assert mounts_below(driver.context.data_dir / "binds") == []
        assert (disk / "photo").exists()
    finally:
        unmount_below(tmp_path)


async def test_a_link_that_comes_after_the_look_leads_nowhere(
    driver: DockerDriver, make_task: MakeTask, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another task of the allocation swaps the directory just before the engine looks."""
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "precious").write_text("x")
    task = make_task("ls /x", config={"volumes": ["../alloc/data:/x"]})
    data = Path(task.alloc_dir) / "data"
    data.mkdir()
    (data / "mine").write_text("x")
    hold = driver.launcher.pins.hold

    def swapped(*arguments: object) -> str:
        found = hold(*arguments)  # type: ignore[arg-type]
        data.rename(data.with_name("away"))
        data.symlink_to(outside)
        return found

    monkeypatch.setattr(driver.launcher.pins, "hold", swapped)
    assert await output(driver, task) == "mine\n"
    await driver.destroy(task.id)


async def test_a_container_can_be_restarted_by_hand(driver: DockerDriver, make_task: MakeTask) -> None:
    task = make_task("cat /x/file; sleep 1000", config={"volumes": ["local:/x"]})
    (Path(task.task_dir) / "local/file").write_text("seen\n")
    await driver.start(task)
    name = container_name(task.id)
    await driver.engine.call(lambda client: client.restart(name, timeout=0))
    async with asyncio.timeout(END_S):
        while "seen" not in log_text(task):
            await asyncio.sleep(0.05)
    await driver.destroy(task.id)


async def test_what_a_crash_has_left_is_let_go(drivers: Drivers, make_task: MakeTask) -> None:
    driver = drivers.make()
    task = make_task()
    driver.launcher.pins.hold("gone", str(Path(task.task_dir).parent), "web/local", False)
    binds = driver.context.data_dir / "binds"
    assert len(mounts_below(binds)) == 1
    await driver.launcher.tidy()
    assert mounts_below(binds) == []


async def test_directories_that_were_replaced_are_not_mounted(
    driver: DockerDriver, make_task: MakeTask
) -> None:
    task = make_task()
    secrets = Path(task.task_dir) / "secrets"
    secrets.rmdir()
    secrets.symlink_to("/etc")
    with pytest.raises(DriverError, match="web/secrets of the allocation is not a directory any more"):
        await driver.start(task)


def restricted_bind(make_task, source):
    mount = {"type": "bind", "source": source, "target": "/x"}
    return replace(make_task("cat /x", config={"mount": [mount]}), restricted=True)


async def start_with_local_image(driver, task):
    """`start` would pull the image again for a restricted namespace."""
    await driver.launcher.make(container_name(task.id), task, await driver.read_config(task), BUSYBOX)


@pytest.mark.parametrize("source", ["local/link", "local/folder/passwd", "/etc/passwd", "local/../private"])
async def test_a_restricted_namespace_binds_nothing_of_the_host_although_the_agent_allows_it(
    drivers, make_task, source
):
    driver = drivers.make(volumes={"enabled": True})
    task = restricted_bind(make_task, source)
    Path(task.task_dir, "local/link").symlink_to("/etc/passwd")
    Path(task.task_dir, "local/folder").symlink_to("/etc")
    with pytest.raises(DriverError, match="symbolic link|only paths below"):
        await start_with_local_image(driver, task)


async def test_a_restricted_namespace_gets_no_bind_that_is_not_held(driver, make_task, monkeypatch):
    monkeypatch.setattr("plugins.mounts.can_mount", lambda: False)
    task = restricted_bind(make_task, "local/file")
    Path(task.task_dir, "local/file").touch()
    with pytest.raises(DriverError, match="runs as root"):
        await start_with_local_image(driver, task)


async def test_a_task_cannot_pass_for_an_engine_that_does_not_see_the_mounts(driver, make_task):
    task = make_task("printf dockerd >/proc/$$/comm; echo renamed; sleep 1000 & wait")
    await driver.start(task)
    async with asyncio.timeout(END_S):
        while "renamed" not in log_text(task):
            await asyncio.sleep(0.05)
    assert sees_our_mounts()
    await driver.destroy(task.id)
