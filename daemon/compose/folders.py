"""Decides which relative paths of a project are data, and so become volumes.

Theory: the node may be another machine, so a relative path is usually sent with the job. A folder is data if a service
writes to it and it has no files yet, or if `-adopt` copies it. From then on, its volume exists, and that alone decides.
So every later run uses the volume, whichever copy of the folder it has.
"""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Collection
from pathlib import Path

from daemon.compose.project import Project
from daemon.compose.service import Service

#: files that only make git keep a folder.
_PLACEHOLDERS = {".gitkeep", ".keep", ".gitignore"}


def volume_name(project: Project, path: str) -> str:
    """The name of the volume for a folder. A checksum keeps names apart that would be the same."""
    inner = os.path.relpath(path, project.folder)
    is_plain = re.fullmatch(r"[\w/-]{1,60}", inner, re.ASCII) and not inner.endswith("/anonymous")
    words = re.sub(r"[^\w-]+", ".", inner, flags=re.ASCII).strip(".")[:60]
    return f"{project.name}.{words}" + ("" if is_plain else f"-{zlib.crc32(os.fsencode(inner)):08x}")


def has_files(path: str) -> bool:
    try:
        return bool({each.name for each in Path(path).iterdir()} - _PLACEHOLDERS)
    except FileNotFoundError:
        return False
    except (OSError, ValueError):
        return True


def data_folders(
    project: Project, services: list[Service], existing: Collection[str], *, adopts: bool
) -> dict[str, str]:
    """The names of the volumes for data folders, by their paths. `existing`: the cluster's volumes."""
    mounts = [
        (each, entry, entry.plain())
        for each in services
        for entry in each.listed("volumes")
        if "local" in entry.data
    ]
    found: dict[str, str] = {}
    for service, entry, mount in mounts:
        path = mount["local"]
        name, is_filled = (
            volume_name(project, path),
            project.files.exists(path, entry.range) and has_files(path),
        )
        is_new = not mount.get("read_only") and (not is_filled or (adopts and os.path.isdir(path)))
        if path in found or not (
            name in existing or (is_new and mount.get("bind", {}).get("create_host_path", True))
        ):
            continue
        found[path] = name
        if name in existing and is_filled and not adopts:
            advice = "changes to the folder have no effect; move it away when you no longer need it"
            service.warn(entry, f'{mount["source"]} is now the volume "{name}"', advice)
        elif name not in existing and not adopts:
            service.warn(
                entry, f'{mount["source"]} has no files, so it becomes the volume "{name}" on the node'
            )
    for service, entry, mount in mounts:
        inner = Path(mount["local"]).absolute()
        if outer := next((each for each in found if Path(each).absolute() in inner.parents), ""):
            advice = (
                "mount only one of them, or set `x-encamp: {directory: PATH}` to use a folder of the node"
            )
            service.error(entry, f"{mount['source']} is inside {outer}, which becomes a volume", advice)
    return found
