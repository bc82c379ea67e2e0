"""The device files of a task, as the OCI runtime makes them in the task's own /dev."""

from __future__ import annotations

import os
import stat
from collections.abc import Sequence
from typing import Any

from plugins.driver import DeviceNode, DriverError


def device_files(nodes: Sequence[DeviceNode], uid: int) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """`linux.devices` and the rules for `linux.resources.devices`. The files belong to the task's user, because on the
    host most belong to root. Raises: DriverError."""
    files, rules = [], []
    for node in nodes:
        path = os.path.normpath(node.task_path or node.host_path)
        if not path.startswith("/dev/"):
            raise DriverError(
                f"device {node.host_path}: expected a path in /dev inside the task, found {path!r}"
            )
        try:
            found = os.stat(node.host_path)
        except OSError as error:
            why = error.strerror or str(error)
            raise DriverError(f"device {node.host_path} cannot be used: {why}", recoverable=True) from error
        if not (stat.S_ISCHR(found.st_mode) or stat.S_ISBLK(found.st_mode)):
            raise DriverError(f"device {node.host_path}: it is not a device file")
        place = {
            "type": "c" if stat.S_ISCHR(found.st_mode) else "b",
            "major": os.major(found.st_rdev),
            "minor": os.minor(found.st_rdev),
        }
        owner = {"fileMode": stat.S_IMODE(found.st_mode), "uid": uid, "gid": found.st_gid}
        files.append({"path": path, **place, **owner})
        rules.append({"allow": True, **place, "access": node.permissions})
    return files, rules
