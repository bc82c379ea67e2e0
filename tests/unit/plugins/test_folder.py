"""Folders by descriptors: any tree goes, no descriptor stays."""

from __future__ import annotations

import os

import pytest

from plugins.folder import Folder
from tests.support.supervisorkit import descriptors


@pytest.fixture
def folder(tmp_path):
    before = descriptors()
    with Folder.at(tmp_path) as found:
        yield found
    assert not descriptors() - before


def test_a_tree_deeper_than_any_path_and_any_number_of_descriptors_is_removed(folder):
    """A loop of `mkdir x; cd x` makes one in a second; a removal that goes down into it would end half-way."""
    at = Folder(os.dup(folder.fd))
    for _ in range(5000):
        with at:
            at = at.make("x", 0o700)
            os.close(at.create("file"))
    at.close()
    folder.remove("x")
    assert folder.names() == []


def test_a_new_file_takes_the_place_of_the_old_one_or_nothing_changes(folder, tmp_path):
    folder.write("file", b"one")
    folder.write("file", b"two", 0o600)
    assert (tmp_path / "file").read_bytes() == b"two"
    assert folder.look("file").st_mode & 0o777 == 0o600
    folder.make("directory", 0o711).close()
    with pytest.raises(IsADirectoryError):
        folder.write("directory", b"x")
    assert sorted(folder.names()) == ["directory", "file"]


def test_the_mode_is_that_of_the_first_who_made_it(folder):
    for mode in (0o1777, 0o700):
        folder.make("tmp", mode).close()
    assert folder.look("tmp").st_mode & 0o7777 == 0o1777


@pytest.mark.root
def test_an_agent_that_is_not_root_removes_what_its_tasks_have_closed(tmp_path):
    """Caches are often read-only, and root needs no leave; so another user does it, in a process of its own."""
    top = tmp_path / "top"
    top.mkdir()
    os.chown(top, 65534, 65534)
    for parent in (tmp_path, *tmp_path.parents):
        if parent.owner() == "root" and parent != parent.parent:
            parent.chmod(parent.stat().st_mode | 0o011)
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            os.setresgid(65534, 65534, 65534)
            os.setresuid(65534, 65534, 65534)
            (top / "a" / "b").mkdir(parents=True)
            (top / "a" / "b" / "file").write_text("x")
            (top / "a" / "b").chmod(0o555)
            (top / "a").chmod(0)
            with Folder.at(top) as folder:
                folder.remove("a")
            status = len(os.listdir(top))
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
