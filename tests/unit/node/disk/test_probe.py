"""The measurement of the file systems that a node uses."""

import os
import shutil
import threading
from contextlib import nullcontext

import pytest

from daemon.model.storage.volume import DynamicVolume
from daemon.node.config import NodeConfig
from daemon.node.disk.probe import DiskProbe
from daemon.node.volumes.plugins import VolumePlugins


async def test_each_file_system_is_listed_once_and_so_is_each_missing_volume(tmp_path):
    (tmp_path / "volume").mkdir()
    paths = {"": True, "volume": True, "gone": True, "images": False}
    disk, gone = await DiskProbe().measure({str(tmp_path / name): must for name, must in paths.items()})
    assert (disk.path, disk.total_bytes, disk.problem) == (
        str(tmp_path),
        shutil.disk_usage(tmp_path).total,
        "",
    )
    assert (gone.path, gone.problem) == (str(tmp_path / "gone"), "No such file or directory")


async def test_a_mount_that_hangs_is_named_and_takes_only_one_thread(tmp_path, monkeypatch):
    released, statvfs = threading.Event(), os.statvfs
    monkeypatch.setattr(os, "statvfs", lambda path: released.wait() and statvfs(path))
    probe, before = DiskProbe(), set(threading.enumerate())
    found = [await probe.measure({str(tmp_path): True}, 0.01) for _ in range(3)]
    [thread] = set(threading.enumerate()) - before
    released.set()
    thread.join()
    assert [disk.problem for [disk] in found] == ["its file system does not respond"] * 3


async def test_a_disk_that_was_unmounted_is_a_problem_until_it_is_back_also_for_the_next_agent(
    tmp_path, monkeypatch
):
    path = str(tmp_path.resolve())
    for mounts, problem in ({path}, ""), (set(), f"{path} is no longer mounted"), ({path}, ""):
        monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
        [disk] = await DiskProbe(tmp_path / "mounts.json").measure({path: True})
        assert disk.problem == problem
        with pytest.raises(OSError, match="is not mounted") if problem else nullcontext():
            DiskProbe(tmp_path / "mounts.json").check_mounted([path])


async def test_a_read_only_disk_is_a_problem_only_if_it_was_writable(tmp_path, monkeypatch):
    probe, real = DiskProbe(), os.statvfs(tmp_path)
    for flag, problems in (
        (os.ST_RDONLY, []),
        (0, [""]),
        (os.ST_RDONLY, ["its file system has become read-only"]),
    ):
        found = os.statvfs_result((*real[:8], flag, real[9]))
        monkeypatch.setattr(os, "statvfs", lambda path, found=found: found)
        assert [disk.problem for disk in await probe.measure({str(tmp_path): True})] == problems


async def test_no_volume_is_created_on_a_bare_mount_point(tmp_path, monkeypatch):
    disk = tmp_path.resolve() / "host_volumes"
    mounts = {str(disk)}
    monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
    probe = DiskProbe()
    plugins = VolumePlugins(NodeConfig(name="n", data_dir=disk.parent), probe)
    first, second = (DynamicVolume(id=name, name=name, node_id="n", plugin_id="mkdir") for name in "ab")
    path, _ = await plugins.create(first)
    await probe.measure({path: True})
    mounts.clear()
    os.rmdir(path)
    with pytest.raises(OSError, match="is not mounted"):
        await plugins.create(second)
    assert not os.listdir(disk)
