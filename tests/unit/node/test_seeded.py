"""How the files of a job are merged into a volume that a service writes to."""

import hashlib
from itertools import product

import pytest

from daemon.node.volumes import seeded
from plugins.folder import Folder


class Volume:
    def __init__(self, folder):
        self.folder, self.data = folder, folder / "volume/data"
        self.data.parent.mkdir()

    def merge(self, key, **files):
        (self.folder / key).mkdir(exist_ok=True)
        for name, text in files.items():
            if text is not None:
                (self.folder / key / name).write_text(text)
        with seeded.opened(str(self.data.parent)) as volume, Folder.at(self.folder) as source:
            return volume.merge_seed(key, source, key)


@pytest.fixture
def volume(tmp_path):
    made = Volume(tmp_path)
    made.merge("first", db="base")
    return made


@pytest.mark.parametrize(("written", "edited"), list(product(["base", "written"], ["base", "edited", None])))
def test_an_edit_arrives_unless_the_service_has_written_the_file(volume, written, edited):
    file = volume.data / "db"
    file.write_text(written)
    conflicts = volume.merge("second", db=edited, other="new")
    # the restart of the older version
    volume.merge("first", db="base")
    assert (file.read_text() if file.exists() else None) == (edited if written == "base" else written)
    assert ("data/db" in conflicts) == ((written, edited) == ("written", "edited"))
    assert written in {each.read_text() for each in volume.data.parent.rglob("db")}


def test_a_replica_that_still_runs_goes_on_writing_to_the_same_file(volume):
    with (volume.data / "db").open("a") as mounted:
        volume.merge("second", db="edited")
        mounted.write(", late")
    assert (volume.data / "db").read_text() == "edited, late"


def test_a_database_with_a_journal_counts_as_written(volume):
    (volume.data / "db-wal").write_text("rows")
    volume.merge("second", other="new")
    assert (volume.data / "db").exists()


WRITES = {
    "changed": lambda data: (data / "db").write_text("rows"),
    "added": lambda data: (data / "log").write_text("rows"),
    "removed": lambda data: (data / "db").unlink(),
}


@pytest.mark.parametrize("is_preferred", [False, True])
@pytest.mark.parametrize("write", WRITES)
def test_a_new_file_joins_the_data_of_a_service_only_if_told(volume, write, is_preferred):
    WRITES[write](volume.data)
    new = {"data/db-wal": hashlib.sha256(b"stale").hexdigest()}
    with seeded.opened(str(volume.data.parent)) as opened:
        assert opened.conflicts({"data/db": hashlib.sha256(b"base").hexdigest()} | new) == ["data/db-wal"]
        opened.prefer(new if is_preferred else {})
    for key in ("second", "third"):
        volume.merge(key, **{"db": "base", "db-wal": "stale"})
        assert (volume.data / "db-wal").exists() is is_preferred


def test_a_folder_that_no_service_writes_gets_new_files_also_after_a_crash(volume, monkeypatch):
    files = {"a": "new", "db": "edited", "z": "new"}
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
        patch.setattr(seeded.shutil, "copyfileobj", lambda *_: 1 / 0)
        volume.merge("second", **files)
    assert volume.merge("second", **files) == volume.merge("third", **files, later="new") == []
    assert {each.name: each.read_text() for each in volume.data.iterdir()} == files | {"later": "new"}


def test_a_journal_that_was_left_out_does_not_hide_that_of_the_service(volume):
    (volume.data / "db-wal").write_text("rows")
    volume.merge("second", **{"db": "base", "db-wal": "stale"})
    assert volume.merge("third", **{"db": "edited", "db-wal": "stale"}) == ["data/db"]


def test_no_link_of_a_service_is_followed(volume, tmp_path):
    (outside := tmp_path / "outside").write_text("base")
    (volume.data / "db").unlink()
    (volume.data / "db").symlink_to(outside)
    with seeded.opened(str(volume.data.parent)) as opened:
        opened.prefer({"data/db": hashlib.sha256(b"edited").hexdigest()})
    volume.merge("second", db="edited")
    assert (outside.read_text(), (volume.data / "db").read_text()) == ("base", "edited")


@pytest.mark.parametrize("is_preferred", [False, True])
@pytest.mark.parametrize(("written", "left"), [("log", "README"), (None, ".gitkeep")])
def test_a_checkout_without_the_data_removes_it_only_if_told(volume, written, left, is_preferred):
    if written:
        (volume.data / written).write_text("rows")
    with seeded.opened(str(volume.data.parent)) as opened:
        assert opened.conflicts({f"data/{left}": "digest"}) == ["data/README"] * bool(written) + ["data/db"]
        opened.prefer({"data/db": ""} if is_preferred else {})
    volume.merge("second", **{left: ""})
    assert (volume.data / "db").exists() is not is_preferred


def test_a_file_that_is_made_executable_becomes_so_in_the_volume(volume, tmp_path):
    (tmp_path / "second").mkdir()
    (tmp_path / "second/db").touch(0o700)
    volume.merge("second", db="base")
    assert (volume.data / "db").stat().st_mode & 0o777 == 0o700


def test_an_empty_placeholder_replaces_no_data(volume):
    assert volume.merge("second", db="") == ["data/db"]
    assert (volume.data / "db").read_text() == "base"
