"""What restic sees of a volume, and who can open the servers' repository."""

import mmap
import os
import shutil
import subprocess
import time

import pytest

from daemon.model.storage.backup import RepositoryAccess
from daemon.model.storage.snapshots import OWN_SCHEDULE, BackupWriter
from daemon.node.volumes import directories
from daemon.restic import client
from daemon.restic.client import MissingRepository, Restic, ResticError, WrongPassword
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
        assert await other.snapshots() == []
    with pytest.raises(WrongPassword):
        await old.snapshots()


def ignore(*_):
    pass


@pytest.fixture
async def restic(tmp_path):
    """An empty repository beside a volume with one file."""
    if not shutil.which("restic"):
        pytest.skip("needs restic")
    (tmp_path / "volume").mkdir()
    (tmp_path / "volume/file").write_text("old")
    restic = Restic(RepositoryAccess(location=f"{tmp_path}/r", password="p"))
    await restic.prepare()
    return restic


async def test_a_write_to_a_mapped_page_after_the_first_pass_is_in_the_backup(restic, tmp_path):
    volume, began_ns = str(tmp_path / "volume"), time.time_ns() - 10**9
    with (tmp_path / "volume/file").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:] = b"one"
        first_pass = await restic.upload(volume, "", "p", ignore)
        directories.mark_for_reading(volume, began_ns)
        mapped[:] = b"two"
    stored = await restic.back_up(volume, first_pass, (), ignore)
    assert [each.id for each in await restic.snapshots()] == [stored.id]
    await restic.restore("latest", str(tmp_path / "restored"), ignore)
    assert (tmp_path / "restored/volume/file").read_text() == "two"


@pytest.mark.long
async def test_snapshots_without_tags_belong_to_the_cluster_that_was_upgraded(restic, tmp_path):
    upgraded, copy = BackupWriter(id="p"), BackupWriter(id="c", predecessors=("p",))
    ids = []
    for writer in (None, copy, upgraded, copy):
        tags = (*writer.tags("t"), OWN_SCHEDULE) if writer else ()
        ids.append((await restic.back_up(str(tmp_path / "volume"), "", tags, ignore)).id)
    for writer, removed in ((copy, ids[1]), (upgraded, ids[0])):
        await restic.prune({"last": 1}, writer.removable("t", await restic.snapshots()))
        ids.remove(removed)
        assert [each.id for each in await restic.snapshots()] == ids


@pytest.mark.long
async def test_only_reading_the_data_finds_a_changed_byte(restic, tmp_path):
    (tmp_path / "volume/file").write_bytes(os.urandom(100_000))
    await restic.back_up(str(tmp_path / "volume"), "", (), ignore)
    pack = max(tmp_path.glob("r/data/*/*"), key=os.path.getsize)
    pack.chmod(0o600)
    pack.write_bytes(bytes(100) + pack.read_bytes()[100:])
    await restic.check()
    with pytest.raises(ResticError, match="repair"):
        await restic.check([f"{int(pack.name[:2], 16) % 30 + 1}/30"])


@pytest.mark.parametrize("message", ["b2_download_file_by_name: 404", "storage: object doesn't exist"])
async def test_a_repository_is_created_however_an_old_restic_says_that_it_is_missing(
    tmp_path, monkeypatch, message
):
    (old := tmp_path / "restic").write_text(
        f'#!/bin/sh\ncase "$*" in *init) exit;; esac\necho "{message}" >&2\nexit 1'
    )
    old.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert await Restic(RepositoryAccess(location="b2:bucket:r", password="p")).prepare()


@pytest.mark.parametrize(
    ("version", "code", "message", "is_missing"),
    [
        ("0.14.0", 1, "Stat: The specified key does not exist.", True),
        ("0.14.0", 1, "The AWS Access Key Id you provided does not exist in our records.", False),
        ("0.19.1", 1, "host not found", False),
        ("0.19.1", 10, "other words", True),
    ],
)
async def test_a_failing_storage_is_no_missing_repository(
    tmp_path, monkeypatch, version, code, message, is_missing
):
    (program := tmp_path / "restic").write_text(
        f'#!/bin/sh\ntest "$1" = version && echo restic {version} && exit\necho "{message}" >&2\nexit {code}'
    )
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ResticError, match=message) as raised:
        await Restic(RepositoryAccess(location="s3:bucket/r", password="p")).snapshots()
    assert isinstance(raised.value, MissingRepository) == is_missing


def test_restic_does_not_start_after_its_agent_has_exited():
    words = python_command("daemon.restic", "", "/bin/echo", "started")
    for parent, output in ((os.getpid(), "started\n"), (os.getppid(), "")):
        env = os.environ | {"ENCAMP_PARENT": str(parent)}
        assert subprocess.run(words, env=env, capture_output=True, text=True).stdout == output
