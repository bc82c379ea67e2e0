"""Folders by descriptors: any tree goes, no descriptor stays."""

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


@pytest.mark.thorough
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
