"""What a driver downloads or builds once for many tasks."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import stat
from collections.abc import Callable
from pathlib import Path

from plugins import mounts
from plugins.folder import Folder


class Cache:
    """Folders that the tasks of all users can read. They stay until the plugin is removed."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def path(self, key: str) -> Path:
        """The folder for this key, which may be any text."""
        return self._root / hashlib.sha256(key.encode()).hexdigest()[:32]

    def ensure(self, key: str, fill: Callable[[Path], object]) -> Path:
        """Call `fill` with the key's empty folder, unless that has succeeded before. Blocking.

        Other calls with the same key wait for it. Raises: what `fill` raises; OSError.
        """
        folder = self.path(key)
        self._root.mkdir(parents=True, exist_ok=True)
        for parent in (self._root, self._root.parent):
            parent.chmod(0o711)
        complete = folder.with_suffix(".complete")
        with open(os.open(folder.with_suffix(".lock"), os.O_CREAT, 0o600)) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (complete.exists() and folder.exists()):
                complete.unlink(missing_ok=True)
                _fill(folder, fill)
                complete.touch()
        return folder


def _fill(folder: Path, fill: Callable[[Path], object]) -> None:
    """In its final place, because a virtual environment, for example, cannot be moved."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(0o700)
    try:
        fill(folder)
        make_readable(folder)
        with Folder.at(folder) as opened:
            mounts.sync(opened)
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise


def make_readable(folder: Path) -> None:
    """For all users, whatever the umask was. Only the owner can write. Raises: OSError."""
    for parent, _, names in os.walk(folder, topdown=False):
        for path in (*(Path(parent, name) for name in names), Path(parent)):
            mode = path.lstat().st_mode
            if stat.S_ISREG(mode) or stat.S_ISDIR(mode):
                path.chmod(0o755 if mode & stat.S_IXUSR else 0o644)
