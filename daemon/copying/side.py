"""What differs between the two ends of a copy: how files are opened, and who hears of the progress."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from daemon.copying.records import CopyError, Omitted

FOLDER_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


class Side:
    """An end at which the user is trusted with all files, as on a laptop. Its methods raise OSError."""

    def open_folder(self, path: bytes) -> int:
        """A descriptor for use as `dir_fd`, of a folder whose path has no links."""
        return os.open(path, FOLDER_FLAGS)

    def open_file(self, folder: int, name: bytes) -> int:
        """A descriptor for reading what was a regular file a moment ago."""
        return os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)

    def is_off_limits(self, facts: os.stat_result) -> bool:
        """Whether a file or folder belongs to the kernel, as those in /proc do."""
        return False

    def on_file(self, size: int) -> None:
        """The contents of a file come next."""

    def on_bytes(self, count: int) -> None:
        """So many bytes of the contents have been copied."""

    def on_omitted(self, path: bytes, omitted: Omitted) -> None:
        """An entry is left out."""


def shown(path: bytes) -> str:
    return path.decode(errors="replace")


@contextmanager
def explained(verb: str, path: bytes) -> Iterator[None]:
    """Turn an OSError into a CopyError that names the whole path."""
    try:
        yield
    except OSError as error:
        raise CopyError(f"cannot {verb} {shown(path)}: {error.strerror}") from None


@contextmanager
def closing_fd(fd: int) -> Iterator[int]:
    try:
        yield fd
    finally:
        os.close(fd)
