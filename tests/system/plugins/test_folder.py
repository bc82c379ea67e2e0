"""Folders of an agent that is not root."""

import os

import pytest

from plugins.folder import Folder
from tests.support.other_user import as_user


def close_and_remove(top):
    (top / "a" / "b").mkdir(parents=True)
    (top / "a" / "b" / "file").write_text("x")
    (top / "a" / "b").chmod(0o555)
    (top / "a").chmod(0)
    with Folder.at(top) as folder:
        folder.remove("a")


@pytest.mark.root
def test_an_agent_that_is_not_root_removes_what_its_tasks_have_closed(tmp_path):
    """Caches are often read-only, and root needs no leave; so another user does it, in a process of its own."""
    top = tmp_path / "top"
    top.mkdir()
    os.chown(top, 65534, 65534)
    for parent in (tmp_path, *tmp_path.parents):
        if parent.owner() == "root" and parent != parent.parent:
            parent.chmod(parent.stat().st_mode | 0o011)
    as_user(65534, close_and_remove, top)
    assert not os.listdir(top)
