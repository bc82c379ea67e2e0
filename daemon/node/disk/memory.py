"""Files in memory for each task, which no task can read: for secrets that must outlive the agent. Blocking.

Theory: they live as long as the task's `secrets` directory: until the allocation is torn down, or the machine restarts.
"""

import os
from contextlib import suppress
from pathlib import Path

from daemon.node.disk.layout import AllocLayout
from plugins.folder import Folder
from plugins.memory_files import memory_path

#: the kinds of files: what the task was given, and its token and leases of Vault.
GIVEN, VAULT = "given", "vault"


def _path(layout: AllocLayout, task: str, kind: str) -> Path:
    # a later directory may get the same inode, so the name has the allocation's id
    return Path(memory_path(f"{layout.root}/{task}/private", f"{layout.root.name}-{kind}"))


def read(layout: AllocLayout, task: str, kind: str = GIVEN) -> bytes:
    """What was written last. Raises: OSError."""
    path = _path(layout, task, kind)
    with Folder.at(path.parent) as folder, open(folder.file(path.name), "rb") as file:
        return file.read()


def write(layout: AllocLayout, task: str, data: bytes, kind: str = GIVEN) -> None:
    """Replace it. Raises: OSError."""
    path = _path(layout, task, kind)
    with Folder.at(path.parent) as folder:
        folder.write(path.name, data, 0o600)


def forget(layout: AllocLayout) -> None:
    """Remove those of all tasks. Raises: OSError."""
    with suppress(FileNotFoundError), Folder.at(layout.root) as root:
        for task in root.names():
            with suppress(FileNotFoundError, NotADirectoryError):
                prefix = _path(layout, task, "")
                with Folder.at(prefix.parent) as folder:
                    for kind in (GIVEN, VAULT):
                        with suppress(FileNotFoundError):
                            os.unlink(prefix.name + kind, dir_fd=folder.fd)
