"""Reads a folder as a tar archive that is cut into parts, the blobs of its upload.

Theory: the archive has no times and no owners, so the same files give the same parts. In a small folder, each file is a
part. A large one has too many for a manifest, so neighbours share a part. Whether a part ends after a file depends only
on that file's path and size, so a change leaves the other parts as they are.
Source: POSIX pax, "ustar Interchange Format".
"""

from __future__ import annotations

import hashlib
import io
import os
import stat
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple
from zlib import crc32

from . import FolderError
from .env_files import is_private
from .links import DEPTH_MAX, leaves

#: files, folders and links. A node unpacks twice as many by default.
ENTRIES_MAX = 100_000
_PARTS_MAX = 512
#: the content of a larger file is a part without its name, and so does not travel again when it is renamed.
_LARGE_BYTES = 64 << 10
_BLOCK = tarfile.BLOCKSIZE
_READ_BYTES = 1 << 20


class File(NamedTuple):
    """Or a folder or a link. `names`: its path in the upload. `path`: where it is read."""

    names: tuple[str, ...]
    path: str
    facts: os.stat_result
    mode: int


class FileContent(NamedTuple):
    path: str
    size: int


#: a stretch of the archive.
Span = bytes | FileContent


class Entry(NamedTuple):
    """`name`: its path in the folder. `content`: None unless it is a file."""

    name: str
    header: bytes
    content: FileContent | None


class Part(NamedTuple):
    digest: str
    size: int
    spans: Sequence[Span]

    def open(self) -> io.BufferedReader:
        return io.BufferedReader(Joined(_bytes_of(self.spans)))


def read_parts(files: Iterable[File]) -> list[Part]:
    """Reads every file once. Raises: FolderError, OSError."""
    entries = _entries(files)
    target_bytes = _BLOCK
    while (groups := _cut(entries, target_bytes)) is None:
        target_bytes *= 2
    return list(map(_part_of, groups))


def _entries(files: Iterable[File]) -> list[Entry]:
    entries: list[Entry] = []
    links: dict[tuple[str, ...], str] = {}
    for names, path, facts, mode in files:
        if len(entries) == ENTRIES_MAX:
            raise FolderError(f"it has more than {ENTRIES_MAX} files; build an image instead")
        info = tarfile.TarInfo("/".join(names))
        info.mode = mode
        content = None
        if stat.S_ISDIR(facts.st_mode):
            info.type = tarfile.DIRTYPE
        elif stat.S_ISLNK(facts.st_mode):
            info.type = tarfile.SYMTYPE
            # it differs between systems, and means nothing
            info.mode = 0o777
            info.linkname = links[names] = os.readlink(path)
        elif stat.S_ISREG(facts.st_mode):
            info.size = facts.st_size
            content = FileContent(path, facts.st_size)
        else:
            raise FolderError(f"{info.name!r} is a device, a pipe or a socket; remove it")
        entries.append(Entry(info.name, info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape"), content))
    _check_links(links)
    return entries


def artifact_files(source: str) -> tuple[list[File], list[str]]:
    """What is uploaded of a folder or a file, and the env files that are left out. Raises: FolderError, OSError."""
    if os.path.isfile(source):
        facts = os.stat(source)
        mode = stat.S_IMODE(facts.st_mode) & 0o777
        return [File((os.path.basename(source),), os.path.realpath(source), facts, mode)], []
    files, left_out = [], []
    for file in islice(all_files(source), 2 * ENTRIES_MAX):
        if is_private(file.path):
            left_out.append("/".join(file.names))
        else:
            files.append(file)
    return files, left_out


def all_files(folder: str, above: tuple[str, ...] = ()) -> Iterator[File]:
    """Follows no link. `.git` is left out: it changes with every fetch, and may hold credentials."""
    for name in sorted(os.listdir(os.path.join(folder, *above)), key=os.fsencode):
        if name == ".git":
            continue
        if len(above) == DEPTH_MAX:
            raise FolderError(f"it has more than {DEPTH_MAX} levels of directories")
        names = (*above, name)
        path = os.path.join(folder, *names)
        facts = os.lstat(path)
        yield File(names, path, facts, stat.S_IMODE(facts.st_mode) & 0o777)
        if stat.S_ISDIR(facts.st_mode):
            yield from all_files(folder, names)


def _check_links(links: dict[tuple[str, ...], str]) -> None:
    """The same check as on the node, which would otherwise fail the task."""
    for names, target in links.items():
        if leaves(names[:-1], target, links):
            raise FolderError(
                f"its link {'/'.join(names)!r} points outside of it, to {target!r}; replace the link with a copy"
            )


def _cut(entries: Sequence[Entry], target_bytes: int) -> list[list[Span]] | None:
    """Parts of about this size, or of one file; None: they are too many. Pure."""
    groups: list[list[Span]] = [[]]
    for entry in entries:
        groups[-1].append(entry.header)
        size = entry.content.size if entry.content is not None else 0
        if entry.content is not None:
            if size >= max(_LARGE_BYTES, target_bytes):
                groups.append([])
            groups[-1] += [entry.content, bytes(-size % _BLOCK)]
        if crc32(os.fsencode(entry.name)) % target_bytes < _BLOCK + size:
            groups.append([])
        if len(groups) > _PARTS_MAX:
            return None
    end_marker = bytes(2 * _BLOCK)
    groups[-1].append(end_marker)
    return groups


def _part_of(spans: Sequence[Span]) -> Part:
    hasher = hashlib.sha256()
    size = 0
    for content in _bytes_of(spans):
        hasher.update(content)
        size += len(content)
    return Part(f"sha256:{hasher.hexdigest()}", size, spans)


def _bytes_of(spans: Sequence[Span]) -> Iterator[bytes]:
    """Raises: FolderError, OSError."""
    for span in spans:
        if isinstance(span, bytes):
            yield span
            continue
        # a link or a pipe may have taken the place of the file since it was listed
        descriptor = os.open(span.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            # what was appended since is left out, as the file may be a log of this very command
            left_bytes = span.size
            while left_bytes and (content := os.read(descriptor, min(_READ_BYTES, left_bytes))):
                left_bytes -= len(content)
                yield content
        finally:
            os.close(descriptor)
        if left_bytes:
            raise FolderError(f"{span.path!r} has changed while it was read; run the command again")


class Joined(io.RawIOBase):
    """A file with the bytes of an iterator."""

    def __init__(self, contents: Iterator[bytes]) -> None:
        self._contents = filter(None, contents)
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        self._rest = self._rest or memoryview(next(self._contents, b""))
        count = min(len(buffer), len(self._rest))
        buffer[:count] = self._rest[:count]
        self._rest = self._rest[count:]
        return count
