"""Watches on a real file system."""

from plugins import inotify


async def test_ending_the_watch_of_a_removed_folder_leaves_later_watches_alone(tmp_path):
    watches, names = inotify.Watches(), []
    (removed := tmp_path / "removed").mkdir()
    end_first = watches.add(str(removed), inotify.APPEAR, lambda name: None)
    removed.rmdir()
    watches.deliver()
    end_second = watches.add(str(tmp_path), inotify.APPEAR, names.append)
    end_first()
    (tmp_path / "seen").touch()
    watches.deliver()
    end_second()
    (tmp_path / "unseen").touch()
    watches.deliver()
    assert names == ["seen"]
