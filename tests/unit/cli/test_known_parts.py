"""A large folder is read again only if something in it may have changed."""

import os
import time

import pytest

from daemon.cli.uploads import folder_upload
from daemon.cli.uploads.folder_upload import FolderUpload


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (top := tmp_path / "site").mkdir()
    for number in range(1000):
        (top / str(number)).write_text("old")
    return top


def id_of(folder):
    return FolderUpload.of_artifact("site", str(folder), None).id


def settle(monkeypatch):
    later_ns = time.time_ns() + 10**10
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)


def is_read(folder, monkeypatch):
    calls, read_parts = [], folder_upload.read_parts
    monkeypatch.setattr(folder_upload, "read_parts", lambda files: calls.append(files) or read_parts(files))
    id_of(folder)
    return bool(calls)


def test_only_a_folder_that_has_settled_is_remembered(folder, monkeypatch):
    (folder / "new").touch()
    os.utime(folder / "new", (time.time() + 5,) * 2)
    first = id_of(folder)
    assert is_read(folder, monkeypatch)
    settle(monkeypatch)
    id_of(folder)
    assert not is_read(folder, monkeypatch)
    assert id_of(folder) == first


def edit_with_the_old_time(file):
    facts = file.stat()
    while file.stat().st_ctime_ns == facts.st_ctime_ns:
        file.write_text("new")
    os.utime(file, ns=(facts.st_atime_ns, facts.st_mtime_ns))


@pytest.mark.parametrize(
    "change",
    [edit_with_the_old_time, os.unlink, lambda file: file.chmod(0o700), lambda file: file.rename(f"{file}b")],
)
def test_any_change_is_noticed(folder, monkeypatch, change):
    settle(monkeypatch)
    before = id_of(folder)
    change(folder / "500")
    assert id_of(folder) != before


def test_a_damaged_record_is_ignored(folder, tmp_path, monkeypatch):
    settle(monkeypatch)
    before = id_of(folder)
    (record,) = (tmp_path / "cache/encamp/folders").iterdir()
    record.write_bytes(record.read_bytes()[:-9])
    assert id_of(folder) == before
