"""What restic sees of a volume, and who can open the servers' repository."""

import shutil
import subprocess

import pytest

from daemon.model.backup import RepositoryAccess
from daemon.restic import client
from daemon.restic.client import Restic, ResticError, WrongPassword
from plugins.python_command import python_command


@pytest.mark.root
def test_no_link_in_a_volume_is_followed(tmp_path):
    (volume := tmp_path / "volume").mkdir()
    (volume / "own").write_text("own ")
    (tmp_path / "secret").write_text("secret")
    (volume / "link").symlink_to(tmp_path)
    words = python_command("daemon.restic", str(volume), "/bin/cat", "volume/own", "volume/link/secret")
    assert subprocess.run(words, capture_output=True, text=True).stdout == "own "


async def test_a_command_without_progress_is_ended(tmp_path, monkeypatch):
    (hanging := tmp_path / "restic").write_text("#!/bin/sh\ntrap '' INT\nexec /bin/sleep 999")
    hanging.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(client, "OPEN_S", 0.5)
    with pytest.raises(ResticError, match="no progress"):
        await Restic(RepositoryAccess(location=f"{tmp_path}/r", password="p")).prepare()


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
async def test_after_a_rotation_only_the_new_key_opens_the_repository(tmp_path):
    own, old, new = (
        Restic(RepositoryAccess(location=f"{tmp_path}/r", password=each)) for each in ("own", "old", "new")
    )
    assert await own.prepare() and not await own.prepare()
    for password, other in (("old", old), ("new", new)):
        await own.set_other_passwords([password])
        assert await other.snapshots() == {}
    with pytest.raises(WrongPassword):
        await old.snapshots()
