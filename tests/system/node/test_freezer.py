"""The parts of a backup's freeze that differ between machines: the version of cgroups, and reflinks."""

import mmap
import os
import shutil
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from daemon.node.volumes.still import Still
from plugins.cgroups import freezer
from plugins.docker_driver.process import freezer_of
from plugins.python_command import python_command
from tests.support.disks import disk
from tests.support.harness import wait_for

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def hierarchy(version):
    for _, place, kind, options, *_ in map(str.split, Path("/proc/mounts").read_text().splitlines()):
        if kind == version and (kind == "cgroup2" or "freezer" in options.split(",")):
            return Path(place)
    return pytest.skip(f"needs a freezer in {version}")


@pytest.mark.parametrize("version", ["cgroup", "cgroup2"])
def test_a_container_stands_still_until_its_guard_loses_the_agent(tmp_path, version):
    container_id = os.urandom(32).hex()
    # as systemd names it, with the inner group that crun makes
    scope = hierarchy(version) / f"docker-{container_id}.scope"
    (written := tmp_path / "written").touch()
    with ExitStack() as stack:
        for group in (scope, scope / "container"):
            group.mkdir()
            stack.callback(group.rmdir)
        writer = stack.enter_context(subprocess.Popen(["sh", "-c", f"while :; do echo >>{written}; done"]))
        stack.callback(writer.kill)
        stack.callback(freezer.thaw, [str(scope)])
        (scope / "container/cgroup.procs").write_text(str(writer.pid))
        cgroup = freezer_of(container_id, writer.pid)
        assert cgroup == str(scope)

        command = python_command(freezer.__name__, "600", cgroup)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as guard:
            guard.stdout.readline()
            wait_for("the freeze", lambda: freezer.freeze(cgroup))
            frozen_bytes = written.stat().st_size
            time.sleep(0.3)  # sleep: nothing must happen
            assert freezer.is_held(cgroup) and written.stat().st_size == frozen_bytes
        wait_for("the next write", lambda: written.stat().st_size > frozen_bytes)
        assert not freezer.is_held(cgroup)


@pytest.mark.parametrize("file_system", ["xfs", "btrfs"])
def test_with_reflinks_a_still_needs_no_room_and_has_the_last_mapped_write(tmp_path, file_system):
    if not shutil.which(f"mkfs.{file_system}") or file_system not in Path("/proc/filesystems").read_text():
        pytest.skip(f"needs {file_system}")
    with disk(tmp_path / "disk", 320, file_system) as made:
        (volume := made.place / "volume").mkdir()
        (volume / "large").write_bytes(b"." * (shutil.disk_usage(volume).free * 3 // 5))
        still = Still(str(volume), str(made.place / "still"))
        with (volume / "large").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            for text, is_frozen in ((b"old", False), (b"new", True)):
                mapped[:3] = mapped[-3:] = text
                still.update(lambda: True, is_frozen=is_frozen)
            wanted = mapped[:]
            mapped[:3] = b"end"
        still.seal()
        assert Path(still.path, "large").read_bytes() == wanted
