"""Writes a dispatch payload into a task's local directory, safely even if a task has created links there."""

from __future__ import annotations

from daemon.node.disk.layout import AllocLayout
from plugins.driver import DriverError
from plugins.folder import Folder


def write_payload(layout: AllocLayout, task: str, name: str, payload: bytes) -> None:
    """Write `payload` to the file `name` below the task's local directory. Missing directories are created. Blocking.

    Raises: DriverError for a name that leads out of the directory; OSError.
    """
    parts = [part for part in name.split("/") if part not in ("", ".")]
    if not parts or ".." in parts:
        raise DriverError(f"dispatch_payload file {name!r} is not inside the task's local directory")
    with Folder.at(layout.root) as root, root.reach((task, "local")) as local:
        with local.reach(parts[:-1], make=0o755) as parent:
            parent.write(parts[-1], payload)
