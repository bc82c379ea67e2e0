"""Directories of allocations, and their transfer to another node."""

import pytest

from daemon.api.disks import Position
from daemon.node.disk import transfer
from daemon.node.disk.layout import AllocLayout
from plugins import mounts


@pytest.fixture
def layout(data_dir):
    found = AllocLayout(data_dir, "alloc-id")
    yield found
    mounts.unmount_below(found.root)


@pytest.fixture
def old(tmp_path):
    layout = AllocLayout(tmp_path / "there", "old")
    for folder in (layout.data, layout.logs, layout.local("web"), layout.secrets("web")):
        folder.mkdir(parents=True)
        (folder / "file").write_text(folder.name)
    return layout


def copied(old, directory, uids=()):
    new, start = AllocLayout(directory, "new"), Position()
    while start is not None:
        page = transfer.read_page(old, ("web", "gone"), start)
        transfer.write_page(new, page, list(uids))
        start = page.next
    return new
