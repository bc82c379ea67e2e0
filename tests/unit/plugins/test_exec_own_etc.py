"""The /etc of an exec task whose job writes files there."""

import os

import pytest

from plugins.exec_driver.driver import with_own_files
from plugins.exec_driver.root import Piece


@pytest.fixture
def pieces(tmp_path):
    (tmp_path / "public/ssl").mkdir(parents=True)
    for name in ("motd", "issue", "ssl/cert"):
        (tmp_path / "public" / name).write_text("node")
    (tmp_path / "public/link").symlink_to("motd")
    (tmp_path / "task/etc").mkdir(parents=True)
    return [Piece("/etc", str(tmp_path / "public"), True), Piece("/etc/hosts", "/etc/hosts", True)]


def test_a_task_without_files_there_shares_the_copy_of_the_node(tmp_path, pieces):
    assert with_own_files(pieces, str(tmp_path / "task")) == pieces
    assert os.listdir(tmp_path / "task/etc") == []


def test_own_files_win_and_no_link_is_written_through(tmp_path, pieces):
    own, outside = tmp_path / "task/etc", tmp_path / "outside"
    outside.mkdir()
    (own / "motd").write_text("own")
    (own / "ssl").symlink_to(outside)
    for _ in range(2):
        assert with_own_files(pieces, str(own.parent)) == [Piece("/etc", str(own), True), pieces[1]]
    assert [(own / name).read_text() for name in ("motd", "link", "issue")] == ["own", "own", "node"]
    assert os.listdir(outside) == []
