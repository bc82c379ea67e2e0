"""What the agent makes for itself is for its owner's eyes, also where it was open before."""

import sqlite3
from pathlib import Path

import pytest

from plugins.private import private_database, private_directory


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o7777


@pytest.mark.parametrize(
    ("before", "closed", "passable"), [(0o755, 0o700, 0o711), (0o777, 0o700, 0o711), (0o700, 0o700, 0o700)]
)
def test_open_directories_are_closed(tmp_path, before, closed, passable):
    for given, wanted in ((False, closed), (True, passable)):
        path = tmp_path / str(given)
        path.mkdir()
        path.chmod(before)
        for _ in range(2):
            private_directory(path, passable=given)
            assert mode(path) == wanted


def test_what_everybody_shares_stays_shared(tmp_path):
    tmp_path.chmod(0o1777)
    private_directory(tmp_path)
    assert mode(tmp_path) == 0o1777


def test_the_companions_of_a_database_are_private_from_the_first_moment(tmp_path):
    path = tmp_path / "state.db"
    for was_open in (False, True):
        if was_open:
            for file in tmp_path.iterdir():
                file.chmod(0o644)
        private_database(path)
        connection = sqlite3.connect(path)
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("CREATE TABLE IF NOT EXISTS t (x)")
        connection.execute("INSERT INTO t VALUES (1)")
        connection.commit()
        assert {file.name: mode(file) for file in tmp_path.iterdir()} == {
            "state.db": 0o600,
            "state.db-wal": 0o600,
            "state.db-shm": 0o600,
        }
        connection.close()
