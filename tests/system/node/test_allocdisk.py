"""Mounts and owners in the directory of an allocation."""

import errno
import pwd

import pytest

from daemon.node.disk.prepare import TaskDirs, prepare, remove, tear_down
from daemon.node.disk.volumes import show
from plugins import mounts
from plugins.driver import Capabilities, Mount
from tests.support.allocdirs import layout

__all__ = ["layout"]


@pytest.mark.root
def test_secrets_are_in_memory_and_gone_at_the_end(layout):
    prepare(layout, (TaskDirs(name="web"),))
    secrets = layout.secrets("web")
    assert mounts.mounts_below(layout.root) == [secrets]
    (secrets / "token").write_text("secret")
    tear_down(layout)
    assert mounts.mounts_below(layout.root) == []
    assert list(secrets.iterdir()) == []


@pytest.mark.root
def test_a_tasks_user_owns_its_directories(layout):
    prepare(layout, (TaskDirs(name="web", user="nobody"),))
    uid = pwd.getpwnam("nobody").pw_uid
    assert layout.secrets("web").stat().st_uid == uid
    assert layout.local("web").stat().st_uid == uid
    with pytest.raises(LookupError, match="no-such-user"):
        prepare(layout, (TaskDirs(name="other", user="no-such-user"),))


@pytest.mark.root
def test_removal_never_reaches_into_a_mounted_volume(layout, tmp_path):
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "precious").write_text("x")
    prepare(layout, (TaskDirs(name="web"),))
    wanted = (Mount(host_path=str(volume), task_path="/srv/data", read_only=True),)
    for _ in range(2):
        assert show(wanted, layout.task("web"), Capabilities(), "raw_exec") == ()
    target = layout.task("web") / "srv" / "data"
    assert (target / "precious").read_text() == "x"
    with pytest.raises(OSError) as caught:
        (target / "new").write_text("x")
    assert caught.value.errno == errno.EROFS
    remove(layout)
    assert not layout.root.exists()
    assert (volume / "precious").read_text() == "x"
