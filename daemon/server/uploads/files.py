"""The files of blobs in one server's data_dir. Blocking; the caller lets one thread at a time change a blob.

Theory: a blob grows in `SPACE/HEX.partial`. It becomes `SPACE/HEX` only when its digest is right and it is synced.
"""

import errno
import hashlib
import os
import re
import shutil
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from daemon.consensus.snapshot_file import sync_directory
from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Blob, check_blob

PARTIAL = ".partial"
_SPACE = r"[^/.\0][^/\0]{0,200}"
#: syncing gigabytes at once would delay the writes of the log.
_SYNC_BYTES = 8 << 20
#: the log keeps a tenth of the disk, and at most this much.
_LOG_ROOM_MAX_BYTES = 2 << 30
_READ_BYTES = 1 << 20


class BlobKey(NamedTuple):
    space: str
    digest: str


class Stored(NamedTuple):
    """How much of a blob a server has."""

    size: int = 0
    is_complete: bool = False


class _Progress(NamedTuple):
    """The hash of a partial file's first bytes."""

    size: int
    hasher: hashlib._Hash


def check_space(space: str) -> None:
    """Raises: InvalidInput."""
    if not re.fullmatch(_SPACE, space):
        raise InvalidInput(f"{space[:80]!r} is not the directory of a namespace")


class BlobFiles:
    """All methods may raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._progress: dict[BlobKey, _Progress] = {}

    def path(self, key: BlobKey) -> Path:
        """The path of the complete blob. Raises: InvalidInput."""
        check_space(key.space)
        check_blob(Blob(digest=key.digest, size=0))
        return self.directory / key.space / key.digest.removeprefix("sha256:")

    def _partial_path(self, key: BlobKey) -> Path:
        return self.path(key).with_suffix(PARTIAL)

    def stored(self, key: BlobKey) -> Stored:
        with suppress(FileNotFoundError):
            return Stored(self.path(key).stat().st_size, is_complete=True)
        with suppress(FileNotFoundError):
            return Stored(self._partial_path(key).stat().st_size)
        return Stored()

    def scan(self) -> dict[BlobKey, Stored]:
        """All blobs. Files with other names are left alone."""
        blobs = {}
        for path in sorted(self.directory.glob("*/*"), reverse=True):
            name = path.name.removesuffix(PARTIAL)
            if re.fullmatch(r"[0-9a-f]{64}", name) and re.fullmatch(_SPACE, path.parent.name):
                with suppress(FileNotFoundError):
                    key = BlobKey(path.parent.name, f"sha256:{name}")
                    blobs[key] = Stored(path.stat().st_size, is_complete=name == path.name)
        return blobs

    def room_bytes(self) -> int:
        """What blobs may still take."""
        existing = self.directory if self.directory.exists() else self.directory.parent
        disk = shutil.disk_usage(existing)
        return max(0, disk.free - min(disk.total // 10, _LOG_ROOM_MAX_BYTES))

    def append(self, space: str, blob: Blob, offset: int, content: bytes) -> Stored:
        """Add what is new in `content`. Content that would leave a gap is ignored.

        Raises: InvalidInput, for a wrong digest or size. After that, and after an OSError, the partial blob is gone.
        """
        key = BlobKey(space, blob.digest)
        stored = self.stored(key)
        if stored.is_complete and (stored.size == blob.size or self.verify(key)):
            if stored.size != blob.size:
                raise InvalidInput(f"blob {blob.digest} has {stored.size} bytes, not {blob.size}")
            return stored
        if stored.is_complete or stored.size > blob.size:
            self.remove(key)
            stored = Stored()
        if offset > stored.size:
            return stored
        try:
            return self._grow(key, blob, stored.size, content[stored.size - offset :])
        except OSError, InvalidInput:
            self.remove(key)
            raise

    def _grow(self, key: BlobKey, blob: Blob, size_before: int, content: bytes) -> Stored:
        if self.room_bytes() < blob.size - size_before:
            raise OSError(errno.ENOSPC, "the rest of the disk is kept for the log")
        path = self._partial_path(key)
        self._make_directories(path.parent)
        size = size_before + len(content)
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as file:
            hasher = self._hasher(key, size_before)
            file.write(content)
            file.flush()
            if size == blob.size or size // _SYNC_BYTES > size_before // _SYNC_BYTES:
                os.fsync(file.fileno())
        hasher.update(content)
        if size < blob.size:
            self._progress[key] = _Progress(size, hasher)
            return Stored(size)
        if f"sha256:{hasher.hexdigest()}" != blob.digest:
            raise InvalidInput(
                f"blob {blob.digest} was not stored, because its content has the digest "
                f"sha256:{hasher.hexdigest()}; its source is damaged, or has changed during the upload",
                reason="wrong_digest",
            )
        path.rename(self.path(key))
        sync_directory(path.parent)
        return Stored(size, is_complete=True)

    def _make_directories(self, of_space: Path) -> None:
        for directory in (self.directory, of_space):
            if not directory.is_dir():
                directory.mkdir(0o700, exist_ok=True)
                sync_directory(directory.parent)

    def _hasher(self, key: BlobKey, size: int) -> hashlib._Hash:
        """The hash of the partial file. After a restart, the file is read once more."""
        progress = self._progress.pop(key, None)
        if progress is not None and progress.size == size:
            return progress.hasher
        return _hash_of(self._partial_path(key))

    def read(self, key: BlobKey, offset: int, count: int, *, accepts_partial: bool = False) -> bytes:
        """Fewer bytes at the end of the file; none if there is no file."""
        paths = [self._partial_path(key), self.path(key)] if accepts_partial else [self.path(key)]
        for path in paths:
            with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
                return os.pread(file.fileno(), count, offset)
        return b""

    def verify(self, key: BlobKey) -> bool:
        """Whether the complete file exists, and has its digest."""
        try:
            return f"sha256:{_hash_of(self.path(key)).hexdigest()}" == key.digest
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.EIO):
                return False
            raise

    def adopt(self, key: BlobKey, source: Path) -> bool:
        """Move a file of the same file system into place, if it has the digest."""
        if f"sha256:{_hash_of(source).hexdigest()}" != key.digest:
            return False
        with source.open("rb") as file:
            os.fchown(file.fileno(), os.geteuid(), os.getegid())
            os.fchmod(file.fileno(), 0o600)
            os.fsync(file.fileno())
        path = self.path(key)
        self._make_directories(path.parent)
        self.remove(key)
        source.rename(path)
        sync_directory(path.parent)
        return True

    def remove(self, key: BlobKey) -> None:
        self._progress.pop(key, None)
        self._partial_path(key).unlink(missing_ok=True)
        self.path(key).unlink(missing_ok=True)


def _hash_of(path: Path) -> hashlib._Hash:
    hasher = hashlib.sha256()
    with path.open("rb", buffering=0) as file:
        while content := file.read(_READ_BYTES):
            hasher.update(content)
    return hasher
