"""The file format of snapshots and backups. A file is either complete or does not exist.

Theory: the file is written as `.tmp`, synced and renamed, and the directory is synced. So a file with its final name is
complete. Each piece contains a checksum of its own. The file adds the length of each piece, and ends with a checksum
over everything.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import IO
from zlib import crc32

from daemon.model.errors import EncampError, InvalidInput

MAGIC = b"encamp-snapshot-1\n"
_LENGTH = Struct("<I")
#: marks the end: it takes the place of a length, before the checksum.
_END = 0xFFFFFFFF


def read_file(path: Path, error: type[EncampError] = InvalidInput) -> Iterator[bytes]:
    """The pieces of a snapshot, one after the other.

    Raises: `error` when the file is damaged, at the latest at its end; OSError.
    """
    with open(path, "rb") as file:
        yield from read_pieces(file, str(path), error)


def read_pieces(file: IO[bytes], name: str, error: type[EncampError] = InvalidInput) -> Iterator[bytes]:
    """Like `read_file`, for an open file, with its name for messages."""
    checksum = crc32(MAGIC)
    if file.read(len(MAGIC)) != MAGIC:
        raise error(f"{name} is not a snapshot of this version", path=name)
    while True:
        head = file.read(_LENGTH.size)
        if len(head) < _LENGTH.size:
            raise error(f"{name} is cut off", path=name)
        (length,) = _LENGTH.unpack(head)
        if length == _END:
            break
        piece = file.read(length)
        if len(piece) < length:
            raise error(f"{name} is cut off or damaged", path=name)
        checksum = crc32(piece, crc32(head, checksum))
        yield piece
    if file.read() != _LENGTH.pack(checksum):
        raise error(f"{name} is damaged: its checksum does not match", path=name)


class FileWriter:
    """Writes one snapshot, piece by piece. If it is closed before `finish`, no file remains."""

    def __init__(self, path: Path) -> None:
        """Raises: OSError."""
        self.path = path
        self._temporary = path.with_name(path.name + ".tmp")
        self._file = open(self._temporary, "wb", opener=_private)  # noqa: SIM115 - closed by finish or close
        self._checksum = crc32(MAGIC)
        try:
            self._file.write(MAGIC)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> FileWriter:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def add(self, piece: bytes) -> None:
        """Write the next piece. Raises: OSError."""
        framed = _LENGTH.pack(len(piece)) + piece
        self._checksum = crc32(framed, self._checksum)
        self._file.write(framed)

    def finish(self) -> None:
        """Write the end, and make the file durable under its final name. Raises: OSError."""
        self._file.write(_LENGTH.pack(_END) + _LENGTH.pack(self._checksum))
        self._file.flush()
        os.fsync(self._file.fileno())
        os.rename(self._temporary, self.path)
        sync_directory(self.path.parent)

    def close(self) -> None:
        """Delete an unfinished file. Idempotent."""
        with suppress(OSError):
            self._file.close()
        with suppress(OSError):
            self._temporary.unlink(missing_ok=True)


def _private(path: str, flags: int) -> int:
    """Open a file that only its owner can read, because the state contains secrets of nodes."""
    return os.open(path, flags, 0o600)


def sync_directory(directory: Path) -> None:
    """Make the file names in a directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
