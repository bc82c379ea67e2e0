"""Distinguishes a full disk from a damaged one, and keeps space for the writes without which an agent cannot start.

Theory: SQLite detects a full disk, but reports an exceeded quota as an I/O error, as if the disk were damaged.
"""

import errno
import os
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

#: errors of the kernel when the disk is full, or when a user has reached a quota.
NO_SPACE = (errno.ENOSPC, errno.EDQUOT)
_PROBE_BYTES = 4 << 20
_FEW_BYTES = 128 << 10
_RESERVE_BYTES = 256 << 10
_BLOCK_BYTES = 4096


class Reserve:
    """A file that only occupies space, until a write needs that space. Blocking."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / "reserve"
        self._is_whole = False

    def fill(self) -> None:
        """Take as much of the space as is free."""
        if self._is_whole:
            return
        with suppress(OSError), open(os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
            # block by block, because some file systems allocate all or nothing
            for offset in range(os.fstat(file.fileno()).st_size, _RESERVE_BYTES, _BLOCK_BYTES):
                os.posix_fallocate(file.fileno(), offset, _BLOCK_BYTES)
            self._is_whole = True

    @contextmanager
    def released(self) -> Iterator[None]:
        """Free the space for some writes, and take back what they have left."""
        self._is_whole = False
        with suppress(OSError):
            os.truncate(self._path, 0)
        try:
            yield
        finally:
            self.fill()


def is_disk_full(error: sqlite3.Error | OSError, directory: Path, *, opening: bool = False) -> bool:
    """Whether writing a file in this directory failed because there was no space.

    `opening`: no data was stored yet, so any failed call may have had this cause. Blocking.
    """
    if isinstance(error, OSError):
        return error.errno in NO_SPACE
    code = getattr(error, "sqlite_errorcode", 0)
    if code == sqlite3.SQLITE_FULL:
        return True
    unclear = code == sqlite3.SQLITE_IOERR_WRITE
    if opening:
        unclear = code & 0xFF in (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN)
    return unclear and _is_full(directory)


def has_space(directory: Path, size_bytes: int = _FEW_BYTES) -> bool:
    """Whether so many bytes could be written. It tries, because quotas and reserves decide too. Blocking."""
    try:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            os.posix_fallocate(file.fileno(), 0, size_bytes)
    except OSError as error:
        return error.errno not in NO_SPACE
    return True


def _is_full(directory: Path) -> bool:
    try:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            left = _PROBE_BYTES
            while left:
                left -= file.write(bytes(min(left, 1 << 16)))
            os.fsync(file.fileno())  # some file systems detect only now that there is no space
    except OSError as error:
        return error.errno in NO_SPACE
    return False
