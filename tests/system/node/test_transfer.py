"""Owners of files that move to another node."""

import os

import pytest

from plugins import alloc_user
from tests.support.allocdirs import copied, old

__all__ = ["old"]


@pytest.mark.root
def test_files_of_the_allocations_own_user_get_one_that_is_free_on_the_new_node(old, tmp_path):
    (tmp_path / "neighbour").mkdir()
    for path in (old.root, tmp_path / "neighbour", old.data / "file"):
        os.chown(path, 79001, 79001)
    os.chown(old.local("web") / "file", 999, 999)
    new = copied(old, tmp_path, [range(79001, 79003)])
    assert (new.data / "file").stat().st_uid == alloc_user.own_user(new.root, []) == 79002
    assert (new.local("web") / "file").stat().st_uid == 999
