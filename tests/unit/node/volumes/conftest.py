"""Two empty directories. Flushing a whole file system would wait for other tests."""

import pytest

from plugins import mounts


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.setattr(mounts, "sync", lambda folder: None)
    (tmp_path / "source").mkdir()
    return tmp_path / "source"


@pytest.fixture
def copy(tmp_path, source):
    (tmp_path / "copy").mkdir()
    return tmp_path / "copy"
