"""Reads a file or folder as a stream. Links in the given path are followed; those below it are sent as links."""

import os
import stat
from collections.abc import Generator, Iterator
from contextlib import ExitStack

from daemon.copying.records import DEPTH_MAX, CopyError, Enter, File, Leave, Link, Omitted, encode
from daemon.copying.side import FOLDER_FLAGS, Side, closing_fd, explained, shown

_OF_THE_KERNEL = "it is a file system of the kernel"
_SPECIAL = "it is not a file, a folder or a link"


def send(path: bytes, side: Side, chunk_bytes: int) -> Generator[bytes]:
    """The stream, in chunks of at most `chunk_bytes`. Raises: CopyError."""
    waiting = bytearray()
    for piece in _Sender(side, chunk_bytes).top(path):
        if len(waiting) + len(piece) > chunk_bytes and waiting:
            yield bytes(waiting)
            waiting.clear()
        if len(piece) == chunk_bytes:
            yield piece
        else:
            waiting += piece
    if waiting:
        yield bytes(waiting)


class _Sender:
    def __init__(self, side: Side, chunk_bytes: int) -> None:
        self._side = side
        self._chunk_bytes = chunk_bytes

    def top(self, path: bytes) -> Iterator[bytes]:
        with ExitStack() as opened:
            with explained("read", path):
                parent_path, name = os.path.split(os.path.realpath(path, strict=True))
                parent = opened.enter_context(closing_fd(self._side.open_folder(parent_path)))
                name = name or b"."
                facts = os.stat(name, dir_fd=parent, follow_symlinks=False)
                if reason := self._why_not(facts):
                    raise CopyError(f"cannot copy {shown(path)}: {reason}")
                fd = opened.enter_context(closing_fd(self._open(parent, name, facts)))
            yield from self._opened(fd, name, path, 0)

    def _why_not(self, facts: os.stat_result) -> str:
        if self._side.is_off_limits(facts):
            return _OF_THE_KERNEL
        return "" if stat.S_ISDIR(facts.st_mode) or stat.S_ISREG(facts.st_mode) else _SPECIAL

    def _open(self, folder: int, name: bytes, facts: os.stat_result) -> int:
        if stat.S_ISDIR(facts.st_mode):
            return os.open(name, FOLDER_FLAGS, dir_fd=folder)
        return self._side.open_file(folder, name)

    def _entry(self, folder: int, name: bytes, path: bytes, depth: int) -> Iterator[bytes]:
        try:
            facts = os.stat(name, dir_fd=folder, follow_symlinks=False)
            if stat.S_ISLNK(facts.st_mode):
                yield encode(Link(name, os.readlink(name, dir_fd=folder)))
                return
            if reason := self._why_not(facts):
                yield self._omit(path, Omitted(name, reason, is_failure=False))
                return
            fd = self._open(folder, name, facts)
        except OSError as error:
            yield self._omit(path, Omitted(name, error.strerror or "", is_failure=True))
            return
        with closing_fd(fd):
            yield from self._opened(fd, name, path, depth)

    def _omit(self, path: bytes, omitted: Omitted) -> bytes:
        self._side.on_omitted(path, omitted)
        return encode(omitted)

    def _opened(self, fd: int, name: bytes, path: bytes, depth: int) -> Iterator[bytes]:
        with explained("read", path):
            facts = os.fstat(fd)
            if self._why_not(facts):
                raise CopyError(f"{shown(path)} was replaced while it was copied")
            mode = facts.st_mode & 0o777
            if stat.S_ISREG(facts.st_mode):
                yield encode(File(name, mode, facts.st_mtime_ns, facts.st_size))
                yield from self._contents(fd, facts.st_size, path)
                return
            if depth >= DEPTH_MAX:
                raise CopyError(f"{shown(path)} is more than {DEPTH_MAX} folders deep")
            yield encode(Enter(name, mode, facts.st_mtime_ns))
            with os.scandir(fd) as entries:
                for entry in entries:
                    inner = os.fsencode(entry.name)
                    yield from self._entry(fd, inner, os.path.join(path, inner), depth + 1)
            yield encode(Leave())

    def _contents(self, fd: int, size: int, path: bytes) -> Iterator[bytes]:
        """A file that grows, such as a log, is copied as it was when it was opened."""
        self._side.on_file(size)
        while size:
            piece = os.read(fd, min(size, self._chunk_bytes))
            if not piece:
                raise CopyError(f"{shown(path)} became shorter while it was copied")
            size -= len(piece)
            self._side.on_bytes(len(piece))
            yield piece
