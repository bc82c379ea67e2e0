"""Folders of an agent that is not root."""

import os

import pytest

from plugins.folder import Folder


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
