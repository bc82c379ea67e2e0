"""What a driver downloads or builds once for many tasks."""

import fcntl
import hashlib
import os
import shutil
import stat
import tempfile
from collections.abc import Callable
from pathlib import Path

from plugins import mounts, preparation
from plugins.folder import Folder


class Cache:
    """Folders that the tasks of all users can read. They stay until the plugin is removed."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def path(self, key: str) -> Path:
        """The folder for this key, which may be any text."""
        return self._root / hashlib.sha256(key.encode()).hexdigest()[:32]

    def ensure(self, key: str, fill: Callable[[Path], object]) -> Path:
        """Call `fill` with an empty folder for the key, unless that has succeeded before. Blocking.

        Other calls with the same key wait for it. Raises: what `fill` raises; OSError.
        """
        folder = self.path(key)
        self._root.mkdir(parents=True, exist_ok=True)
        for parent in (self._root, self._root.parent):
            parent.chmod(0o711)
        with open(os.open(folder.with_suffix(".lock"), os.O_CREAT, 0o600)) as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                if waiting := preparation.current.get():
                    waiting.progress("Waiting for the same preparation of another task")
                fcntl.flock(lock, fcntl.LOCK_EX)
            if not folder.exists():
                _fill(folder, fill)
        return folder


def _fill(link: Path, fill: Callable[[Path], object]) -> None:
    """Each attempt has its own folder, because a program of an earlier one may still write.

    The key gets a link to it, because a virtual environment, for example, cannot be moved.
    """
    _require_wanted()
    link.unlink(missing_ok=True)
    for earlier in link.parent.glob(f"{link.name}-*"):
        shutil.rmtree(earlier, ignore_errors=True)
    folder = Path(tempfile.mkdtemp(prefix=f"{link.name}-", dir=link.parent))
    try:
        fill(folder)
        # `fill` may not have noticed that its programs were killed
        _require_wanted()
        make_readable(folder)
        with Folder.at(folder) as opened:
            mounts.sync(opened)
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    link.symlink_to(folder.name)


def _require_wanted() -> None:
    if running := preparation.current.get():
        running.require_wanted()


def make_readable(folder: Path) -> None:
    """For all users, whatever the umask was. Only the owner can write. Raises: OSError."""
    for parent, _, names in os.walk(folder, topdown=False):
        for path in (*(Path(parent, name) for name in names), Path(parent)):
            mode = path.lstat().st_mode
            if stat.S_ISREG(mode) or stat.S_ISDIR(mode):
                path.chmod(0o755 if mode & stat.S_IXUSR else 0o644)
