"""Files that were downloaded once and are needed again, by their checksums. One for each node.

Theory: the name of a file says what must be in it, and the process that unpacks it verifies that again. So it does not
matter who has downloaded it, and a damaged file harms nobody. When the cache is full, the file that was used longest
ago goes. A file that is open remains readable until it is closed. Blocking; run in a thread.
"""

import errno
import hashlib
import os
import shutil
from contextlib import suppress
from pathlib import Path

from daemon.jobspec.artifact_source import Source
from plugins.folder import Folder
from plugins.private import private_directory


def key_of(source: Source) -> str:
    """Name in the cache; "": it does not say for ever what the content is, so it is downloaded each time.

    For md5 and sha1 somebody can make two files of one checksum, and whoever knows the id of a commit may not be
    allowed to read its repository: there the URL counts as well.
    """
    if source.is_git:
        if not source.is_commit:
            return ""
        return f"clone-{source.ref}-{_digest(f'{source.url} {source.depth} {source.ssh_key}')}"
    kind, _, value = source.checksum.partition(":")
    if kind in ("md5", "sha1"):
        return f"{kind}-{value}-{_digest(source.url)}"
    return f"{kind}-{value}" if value else ""


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]


class Cache:
    """`limit_bytes`: the most that is kept; 0: nothing."""

    def __init__(self, folder: Path, limit_bytes: int) -> None:
        self._folder = folder
        self.limit_bytes = limit_bytes

    def open(self, key: str) -> int | None:
        """A file descriptor of a file, which the caller closes; None when it is not here."""
        # older agents cached repositories under such names, with the password of their URL inside
        for stale in self._folder.glob("git-*"):
            stale.unlink(missing_ok=True)
        path = self._folder / key
        try:
            fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        os.utime(fd)
        return fd

    def put(self, key: str, source: Folder, name: str) -> int:
        """Take over a file. Returns a file descriptor, which the caller closes. Raises: OSError."""
        fd = source.file(name)
        try:
            count = os.fstat(fd).st_size
            if count <= self.limit_bytes:
                private_directory(self._folder)
                self._evict_for(count)
                self._take(key, source, name)
        except BaseException:
            os.close(fd)
            raise
        with suppress(FileNotFoundError):
            os.unlink(name, dir_fd=source.fd)
        return fd

    def drop(self, key: str) -> None:
        """Forget a file."""
        (self._folder / key).unlink(missing_ok=True)

    def _take(self, key: str, source: Folder, name: str) -> None:
        target = self._folder / key
        try:
            os.rename(name, target, src_dir_fd=source.fd)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            fresh = target.with_name(f"new-{os.urandom(8).hex()}")
            with open(source.file(name), "rb") as old, fresh.open("xb") as file:
                shutil.copyfileobj(old, file, 1 << 20)
            fresh.rename(target)
        os.chown(target, os.geteuid(), os.getegid())
        target.chmod(0o600)
        os.utime(target)

    def _evict_for(self, count: int) -> None:
        """Remove files until another one of this size fits."""
        found = []
        for path in self._folder.iterdir():
            with suppress(FileNotFoundError):
                facts = path.stat()
                found.append((facts.st_mtime_ns, facts.st_size, path))
        total = count + sum(each[1] for each in found)
        for _, freed, path in sorted(found):
            if total <= self.limit_bytes:
                return
            path.unlink(missing_ok=True)
            total -= freed
