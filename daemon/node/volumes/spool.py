"""Reads and writes the folders with a database's log, in which its task may have put anything. Blocking."""

import os
import re
import shutil
from collections.abc import Iterable

from daemon.model.storage.wal_archive import HEADER_BYTES, SPOOL, Segment, segment_of
from plugins.folder import Folder

#: the server's user is known only in its container.
OPEN_TO_ALL = 0o777
_NAME = re.compile(r"[0-9A-F]{24}|[0-9A-F]{8}\.history")
_SEGMENT_BYTES_MAX = 1 << 30


def open_spool(volume: str) -> Folder:
    """The server fills it as soon as it exists. Raises: OSError."""
    with Folder.at(volume) as root:
        return root.make(SPOOL, OPEN_TO_ALL)


def remove_spool(volume: str) -> None:
    with Folder.at(volume) as root:
        if SPOOL in root.names():
            root.remove(SPOOL)


def log_files(folder: Folder) -> list[str]:
    """In the order of the log. The history of a timeline comes before its segments."""
    return sorted(filter(_NAME.fullmatch, folder.names()))


def segments_in(folder: Folder, names: Iterable[str]) -> dict[str, Segment]:
    """Raises: OSError, ValueError."""
    found = {}
    for name in names:
        if not name.endswith(".history"):
            with open(folder.file(name), "rb") as file:
                found[name] = segment_of(file.read(HEADER_BYTES), folder.look(name).st_mtime_ns)
    return found


def copy_file(source: Folder, target: Folder, name: str) -> int:
    """Returns its size. Raises: OSError, ValueError."""
    with open(source.file(name), "rb") as original:
        facts = os.fstat(original.fileno())
        if facts.st_size > _SEGMENT_BYTES_MAX:
            raise ValueError(f"{name} is too large for a segment of the log")
        if name in target.names():
            target.remove(name)
        with open(target.create(name), "wb") as copy:
            shutil.copyfileobj(original, copy)
            copy.flush()
            os.utime(copy.fileno(), ns=(facts.st_mtime_ns, facts.st_mtime_ns))
    return facts.st_size
