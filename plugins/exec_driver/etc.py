"""A copy of /etc without its secrets, which all exec tasks of this node see.

Theory: one mount of a directory makes a start much faster than a mount for each of its files. Mounts over files of the
host's own /etc would not last: when the host replaces a file, the mount over it disappears. So we copy the files that
every user of the machine may read, and make a new copy when they have changed. A task keeps the copy with which it
started. A few files change while the machine runs; these are mounted over the copy directly. We use no hard links,
because some programs, e.g. cron, ignore files that have two names. A copy is not synced, so it is used only
during the boot in which it was made.
"""

import hashlib
import os
import shutil
import stat
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from plugins.exec_driver.root import ETC, HIDDEN, SYSTEM_DIRS, Piece
from plugins.supervisor.kernel import boot_id

#: files that the host changes in place, and whose changes tasks shall see.
LIVE = ("group", "hostname", "hosts", "localtime", "passwd", "resolv.conf")
#: directories that tasks see: a link into one of them stays a link.
_SHOWN = tuple(f"{directory}/" for directory in (*SYSTEM_DIRS, ETC))
#: seconds between two checks of /etc, so that many starts at once need only one check.
_LOOK_S = 2.0
#: a copy that was requested within this time may belong to a task that is being started.
_YOUNG_S = 600.0
#: name of the link from a task's bundle to its copy.
_USED = "etc"


class _Entry(NamedTuple):
    """One public file, directory or link. `link`: the target, if it stays a link."""

    path: str
    link: str
    mode: int
    size: int
    changed_ns: int


class PublicEtc:
    """All copies, in one directory. `bundles` has a directory for each task. Blocking; thread-safe."""

    def __init__(self, directory: Path, bundles: Path) -> None:
        self._directory = directory
        self._bundles = bundles
        self._lock = threading.Lock()
        self._copy = directory
        self._looked_s = -_LOOK_S

    def pieces(self) -> list[Piece]:
        """The mounts for /etc. Raises: OSError."""
        with self._lock:
            if time.monotonic() - self._looked_s >= _LOOK_S:
                self._copy = self._newest()
                self._looked_s = time.monotonic()
            copy = self._copy
        live = [Piece(f"{ETC}/{name}", os.path.realpath(f"{ETC}/{name}"), True) for name in LIVE]
        return [
            Piece(ETC, str(copy), True),
            *(piece for piece in live if (copy / piece.inside[5:]).is_file()),
        ]

    def _newest(self) -> Path:
        entries = list(_public())
        copy = self._directory / hashlib.sha256(repr((boot_id(), entries)).encode()).hexdigest()[:16]
        if not copy.exists():
            self._make(copy, entries)
            self._prune()
        os.utime(copy)
        return copy

    def _make(self, copy: Path, entries: Iterable[_Entry]) -> None:
        fresh = self._directory / "new"
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(parents=True)
        fresh.chmod(0o755)
        for entry in entries:
            place = fresh / entry.path[len(ETC) + 1 :]
            if entry.link:
                place.symlink_to(entry.link)
            elif stat.S_ISDIR(entry.mode):
                place.mkdir()
                place.chmod(0o755)
            else:
                _copy(entry, place)
        fresh.rename(copy)

    def note(self, bundle: Path, pieces: Iterable[Piece]) -> None:
        """Record in a task's bundle which copy the task uses. Raises: OSError."""
        for piece in pieces:
            if piece.inside == ETC:
                (bundle / _USED).symlink_to(piece.host)

    def _prune(self) -> None:
        """Remove copies that no task uses and that were not requested recently."""
        links = [bundle / _USED for bundle in self._bundles.iterdir()] if self._bundles.exists() else []
        used = {os.readlink(link) for link in links if link.is_symlink()}
        for copy in self._directory.iterdir():
            if str(copy) not in used and time.time() - copy.stat().st_mtime > _YOUNG_S:
                shutil.rmtree(copy, ignore_errors=True)


def _copy(entry: _Entry, place: Path) -> None:
    """Copy one file. A file that was removed or became secret since the check is left out; the next check notices this
    too."""
    with suppress(FileNotFoundError), open(entry.path, "rb") as source:
        if os.fstat(source.fileno()).st_mode == entry.mode:
            with place.open("wb") as target:
                shutil.copyfileobj(source, target)
            place.chmod(entry.mode & 0o555 | 0o444)


def _public() -> Iterator[_Entry]:
    """Everything in /etc that every user may read; directories come before their content."""
    for top, directories, files in os.walk(ETC):
        directories.sort()
        for name in [*directories, *sorted(files)]:
            path = f"{top}/{name}"
            entry = None if path in HIDDEN else _entry(path, is_live=top == ETC and name in LIVE)
            if entry is not None:
                yield entry
            elif name in directories:
                directories.remove(name)


def _entry(path: str, *, is_live: bool) -> _Entry | None:
    """The entry for a path. None when it is secret, not a file, or a link to something that tasks do not see."""
    try:
        info = os.lstat(path)
        if stat.S_ISLNK(info.st_mode):
            link = os.readlink(path)
            target = os.path.normpath(os.path.join(os.path.dirname(path), link))
            if not is_live and target.startswith(_SHOWN):
                return _Entry(path, link, 0, 0, 0)
            info = os.stat(path)
            if stat.S_ISDIR(info.st_mode) or os.path.realpath(path).startswith(("/proc/", "/sys/", "/dev/")):
                return None
    except OSError:
        return None
    wanted = 0o005 if stat.S_ISDIR(info.st_mode) else 0o004
    is_file = stat.S_ISDIR(info.st_mode) or stat.S_ISREG(info.st_mode)
    if not is_file or info.st_mode & wanted != wanted:
        return None
    return _Entry(path, "", info.st_mode, info.st_size, info.st_mtime_ns)
