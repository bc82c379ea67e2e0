"""A restore in place changes only what services write, and survives an end at any moment."""

import os
from itertools import count

import pytest

from daemon.model.errors import Conflict
from daemon.node.volumes import swap

LIVE = {
    "compose.yaml": "edited",
    ".env": "edited",
    "notes.txt": "edited",
    "data/db": "new",
    "data/added": "new",
    "deep/er/uploads/file": "new",
    "recent/file": "new",
}
SNAPSHOT = {
    "compose.yaml": "old",
    ".env": "old",
    "notes.txt": "old",
    "data/db": "old",
    "data/deleted": "old",
    "deep/er/uploads/file": "old",
    "app.db": "old",
}
WRITTEN = ["data", "data/inner", "deep/er/uploads", "recent", "app.db", "nowhere", "compose.yaml"]
RESTORED = {
    "compose.yaml": "edited",
    ".env": "edited",
    "notes.txt": "edited",
    "data/db": "old",
    "data/deleted": "old",
    "deep/er/uploads/file": "old",
    "app.db": "old",
    "recent/file": "new",
}
PREVIOUS = {name: text for name, text in LIVE.items() if text != RESTORED.get(name)}


def write(folder, contents):
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def read(folder):
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*") if path.is_file()}


class Place:
    def __init__(self, root, live=LIVE):
        self.live, self.copy, self.file = root / "app", root / "app.encamp-12345678", root / "journal"
        self.snapshot = self.copy / ".encamp-restore/app"
        write(self.live, live)
        write(self.snapshot, SNAPSHOT)

    def plan(self, written=WRITTEN, is_project=True):
        return swap.plan("operation", str(self.live), str(self.copy), written, is_project=is_project)

    def restore(self, *words, **options):
        journal = self.plan(*words, **options)
        swap.perform(journal, self.file)
        swap.finish(journal, self.file)
        return journal


class PowerLoss(BaseException):
    pass


def is_cut_off(monkeypatch, renames, work, *words):
    """Whether the work needs more than so many renames."""
    rename, numbers = os.rename, count()

    def failing(*paths, **options):
        if next(numbers) == renames:
            raise PowerLoss
        rename(*paths, **options)

    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", failing)
        try:
            work(*words)
        except PowerLoss:
            return True
    return False


def test_only_what_services_write_is_replaced_and_kept_beside(tmp_path):
    place = Place(tmp_path)
    place.restore()
    assert (read(place.live), read(place.copy)) == (RESTORED, PREVIOUS)
    assert not place.file.exists()


@pytest.mark.parametrize("is_project", [True, False])
def test_a_project_that_mounts_its_whole_folder_keeps_its_compose_files(tmp_path, is_project):
    place = Place(tmp_path)
    identity = place.live.stat().st_ino
    place.restore([""], is_project)
    assert read(place.live) == SNAPSHOT | ({"compose.yaml": "edited", ".env": "edited"} if is_project else {})
    assert place.live.stat().st_ino == identity


def test_a_project_that_mounts_its_whole_folder_keeps_its_env_files_and_its_history(tmp_path):
    sources = dict.fromkeys(["prod.env", ".env.local", ".git/HEAD"], "edited")
    place = Place(tmp_path, sources)
    write(place.snapshot, dict.fromkeys(sources, "old"))
    place.restore([""])
    assert read(place.live) == SNAPSHOT | sources


def test_a_folder_that_the_snapshot_lacks_keeps_its_files_and_is_never_the_whole_restore(tmp_path):
    place = Place(tmp_path)
    with pytest.raises(Conflict, match="it lacks recent"):
        place.plan(["recent"])
    assert place.restore(["data", "recent"]).warnings == ("the snapshot has no recent, which stays as it is",)
    assert read(place.live)["recent/file"] == "new"


def test_a_project_that_only_reads_its_folder_keeps_all_of_it(tmp_path):
    place = Place(tmp_path)
    assert "no service writes" in place.restore([]).warnings[0]
    assert read(place.live) == LIVE


def test_a_directory_that_is_gone_gets_everything_and_its_mode(tmp_path):
    place = Place(tmp_path, {})
    place.live.rmdir()
    place.snapshot.chmod(0o750)
    place.restore()
    assert read(place.live) == SNAPSHOT and place.live.stat().st_mode & 0o777 == 0o750


@pytest.mark.parametrize("renames", range(1, 7))
def test_a_swap_that_was_cut_off_can_be_finished(tmp_path, monkeypatch, renames):
    place = Place(tmp_path)
    assert is_cut_off(monkeypatch, renames, swap.perform, place.plan(), place.file) == (renames < 6)
    assert swap.is_needed(str(place.copy), [place.file])
    swap.perform(swap.read(place.file), place.file)
    swap.finish(swap.read(place.file), place.file)
    assert (read(place.live), read(place.copy)) == (RESTORED, PREVIOUS)


@pytest.mark.parametrize("renames", range(1, 7))
def test_a_swap_that_was_cut_off_can_be_undone_although_that_is_cut_off_too(tmp_path, monkeypatch, renames):
    for undone in range(7):
        place = Place(tmp_path / str(undone))
        is_cut_off(monkeypatch, renames, swap.perform, place.plan(), place.file)
        if is_cut_off(monkeypatch, undone, swap.undo, swap.read(place.file), place.file):
            swap.undo(swap.read(place.file), place.file)
        assert read(place.live) == LIVE and not place.file.exists()


def test_a_link_that_leaves_the_directory_stays_and_nothing_is_written_behind_it(tmp_path):
    place = Place(tmp_path, {"notes.txt": "edited"})
    write(tmp_path / "outside", {"db": "other", "er/uploads/file": "other"})
    for name in ("data", "deep"):
        (place.live / name).symlink_to(tmp_path / "outside")
    assert sum("is a link" in warning for warning in place.restore().warnings) == 2
    assert read(tmp_path / "outside") == {"db": "other", "er/uploads/file": "other"}
    assert (place.live / "data").is_symlink()


def test_a_link_within_the_directory_is_refused_because_its_data_would_stay(tmp_path):
    place = Place(tmp_path, {"real/db": "new"})
    (place.live / "data").symlink_to("real")
    with pytest.raises(Conflict, match=f"mount {place.live}/real instead"):
        place.plan()


def test_a_link_that_appears_after_the_plan_is_not_followed(tmp_path):
    place = Place(tmp_path)
    journal = place.plan()
    (place.live / "deep").rename(tmp_path / "outside")
    (place.live / "deep").symlink_to(tmp_path / "outside")
    with pytest.raises(NotADirectoryError):
        swap.perform(journal, place.file)
    assert read(tmp_path / "outside") == {"er/uploads/file": "new"}
