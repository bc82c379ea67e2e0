"""The files of an agent that a power loss may damage, and the ways in which it does."""

import os
import re
from collections import defaultdict
from pathlib import Path

#: synced before they are used, or written by tasks. Every other file of the data directory must be dispensable.
_SYNCED = re.compile(
    r"server/(log\.db.*|log\.synced|snapshot.*)|.*\.key(ring)?|https\.pem|backups/.*"
    r"|client/(state\.db.*|identity\.json|boot_id|mounts\.json|\w+/table\.synced)"
    r"|alloc/\*/[^/]+/(local/.*|tmp/.*|private/templates)|drivers/docker/images\..*"
)
_ID = re.compile(r"[0-9a-f-]{16,}")

DAMAGES = {
    "emptied": lambda path: os.truncate(path, 0),
    "truncated": lambda path: os.truncate(path, path.stat().st_size // 2),
    "removed": Path.unlink,
}


def unsynced(data_dir: Path) -> dict[str, list[Path]]:
    """By their kind: the files of all allocations, tasks and streams that have one purpose count as one."""
    found = defaultdict(list)
    for path in data_dir.rglob("*"):
        name = _ID.sub("*", str(path.relative_to(data_dir)))
        if path.is_file() and not path.is_symlink() and not _SYNCED.fullmatch(name):
            name = re.sub(r"/(etc|logs)[^/]*/.*", r"/\1/*", name)
            name = re.sub(r"^alloc/\*/[^/]+|[^/]+(?=\.(hosts|resolv\.conf)$)", "TASK", name)
            found[name].append(path)
    return found
