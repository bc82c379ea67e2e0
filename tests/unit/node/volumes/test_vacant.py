"""Only a directory with nothing but the driver's own folders counts as having no data."""

import pytest

from daemon.node.volumes.directories import has_only_folders


@pytest.mark.parametrize("place", ["", "0", "0/app", "0/app/data"])
@pytest.mark.parametrize("kind", ["file", "link", "deep folder"])
def test_any_other_entry_is_data(tmp_path, place, kind):
    (tmp_path / "0/app/data").mkdir(parents=True)
    assert has_only_folders(str(tmp_path), 3)
    assert not has_only_folders(str(tmp_path), 0)
    entry = tmp_path / place / "entry"
    if kind == "file":
        entry.touch()
    elif kind == "link":
        entry.symlink_to(tmp_path / "0/app/data")
    else:
        (entry / "a/b/c").mkdir(parents=True)
    assert not has_only_folders(str(tmp_path), 3)


def test_a_missing_directory_proves_nothing(tmp_path):
    assert has_only_folders(str(tmp_path), 0)
    assert not has_only_folders(str(tmp_path / "missing"), 0)
