"""A file in memory for each task, which no task can read: for secrets that must outlive the agent. Blocking.

Theory: it lives as long as the task's `secrets` directory: until the allocation is torn down, or the machine restarts.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from daemon.node.disk.layout import AllocLayout
from plugins.folder import Folder
from plugins.memory_files import memory_path


def _path(layout: AllocLayout, task: str) -> Path:
    # a later directory may get the same inode, so the name has the allocation's id
    return Path(memory_path(str(layout.task(task) / "private"), f"{layout.root.name}-given"))


def read(layout: AllocLayout, task: str) -> bytes:
    """What was written last. Raises: OSError."""
    path = _path(layout, task)
    with Folder.at(path.parent) as folder, open(folder.file(path.name), "rb") as file:
        return file.read()


def write(layout: AllocLayout, task: str, data: bytes) -> None:
    """Replace it. Raises: OSError."""
    path = _path(layout, task)
    with Folder.at(path.parent) as folder:
        folder.write(path.name, data, 0o600)


def forget(layout: AllocLayout) -> None:
    """Remove those of all tasks. Raises: OSError."""
    with suppress(FileNotFoundError), Folder.at(layout.root) as root:
        for task in root.names():
            with suppress(FileNotFoundError, NotADirectoryError):
                path = _path(layout, task)
                with Folder.at(path.parent) as folder:
                    os.unlink(path.name, dir_fd=folder.fd)
