"""Makes a directory equal to a volume on another node, and transfers only the blocks that differ. Blocking.

Theory: the destination asks, and the source keeps nothing between two requests, so any request can be repeated. A pass
lists all files. For each one that may have changed, the destination sends the digests of its own blocks, and gets the
others. A file is skipped only if its inode and ctime are those of an earlier pass: unlike mtime, no program can set
them. That index is in a temporary SQLite file, so memory does not grow with the volume. An agent that restarts has no
index, and compares all blocks again.

A write through a memory mapping changes ctime only if the page was clean. So the source flushes its file system before
a pass, and a ctime counts only if it is older than that.
"""

import errno
import hashlib
import os
import sqlite3
import stat
import threading
import time
import weakref
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress

from msgspec.structs import replace

from daemon.api.volume_data import (
    RANGE_BYTES,
    RANGES_MAX,
    FileEntry,
    FilePage,
    FileQuery,
    FileRange,
    RangeData,
)
from daemon.model.base import NS_PER_S, decode, encode
from daemon.node.volumes import files
from daemon.node.volumes.files import Names
from plugins import mounts
from plugins.folder import Folder

#: databases change pages of 4 to 16 KB.
BLOCK_BYTES = 16 * 1024
#: a page shares its connection with the node's heartbeats.
PAGE_BYTES = 384 * 1024
_READ_BYTES = 8 * BLOCK_BYTES
_DIGEST_BYTES = 16
_CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
_ZEROS = bytes(BLOCK_BYTES)
#: the coarsest timestamps of a file system.
TICK_NS = 2 * NS_PER_S
#: after this time a survey stops counting, and its sizes are too small.
_SURVEY_S = 15.0
#: threads that make many short system calls spend most of their time handing the interpreter's lock to each other.
_SMALL_WORK = threading.Lock()
_MANY_RANGES = 16
#: SQLite limits the parameters of a query.
_KEYS_MAX = 500
#: a disk that hangs must not hold up the moves of other volumes.
_TURN_S = 1.0


@contextmanager
def _in_turn(*, is_small_work: bool = True) -> Iterator[None]:
    """Let one thread at a time do work with many short system calls, but wait only briefly for the turn."""
    has_turn = is_small_work and _SMALL_WORK.acquire(timeout=_TURN_S)
    try:
        yield
    finally:
        if has_turn:
            _SMALL_WORK.release()


def _digest(block: bytes) -> bytes:
    return hashlib.sha256(block).digest()[:_DIGEST_BYTES]


def _blocks(fd: int, part: FileRange) -> Iterator[tuple[int, bytes]]:
    """The blocks of a range, with their offsets in the file."""
    end = part.offset + part.length
    for start in range(part.offset, end, _READ_BYTES):
        data = os.pread(fd, min(_READ_BYTES, end - start), start)
        for at in range(0, len(data), BLOCK_BYTES):
            yield start + at, data[at : at + BLOCK_BYTES]


# ---- the source ----


def answer(path: str, query: FileQuery) -> FilePage:
    """List a page of files, or return the blocks that differ in the query's ranges.

    Raises: OSError; ValueError for a path that leaves the volume.
    """
    with Folder.at(path) as root:
        if query.ranges:
            with _in_turn(is_small_work=len(query.ranges) > _MANY_RANGES), files.Parents(root) as parents:
                return FilePage(ranges=tuple(_differences(parents, query.ranges)))
        page = _survey(root) if query.surveys else FilePage()
        entries = []
        size = 0
        with _in_turn(), closing(files.walk(root, query.after)) as listing:
            for _, entry in listing:
                entries.append(entry)
                size += len(encode(entry))
                if size >= PAGE_BYTES:
                    break
        return replace(page, entries=tuple(entries))


def disk_bytes(path: str) -> int:
    """How much of its disk a volume takes. Raises: OSError."""
    with Folder.at(path) as root:
        return _survey(root).disk_bytes


def _survey(root: Folder) -> FilePage:
    """Flush the volume, and add up the sizes of its files."""
    settled_ns = time.time_ns() - TICK_NS
    total = 0
    on_disk = 0
    mounts.sync(root)
    until_s = time.monotonic() + _SURVEY_S
    with closing(files.sizes(root)) as sizes:
        for facts in sizes:
            if time.monotonic() > until_s:
                break
            total += facts.st_size
            on_disk += facts.st_blocks * 512 // max(1, facts.st_nlink)
    return FilePage(settled_ns=settled_ns, total_bytes=total, disk_bytes=on_disk)


def _differences(parents: files.Parents, parts: Iterable[FileRange]) -> Iterator[RangeData]:
    """For each range, the blocks that the destination lacks, until a page is full."""
    room_in_page = PAGE_BYTES
    for part in parts:
        try:
            fd = files.open_listed(*parents.of(part.path), part.inode)
        except FileNotFoundError, NotADirectoryError:
            fd = None
        if fd is None:
            yield RangeData(length=part.length, is_gone=True)
            continue
        blocks = []
        covered_length = part.length
        try:
            for offset, block in _changed_blocks(fd, part):
                blocks.append((offset, block))
                room_in_page -= len(block)
                if room_in_page <= 0:
                    covered_length = min(covered_length, offset + BLOCK_BYTES - part.offset)
                    break
        finally:
            os.close(fd)
        yield RangeData(length=covered_length, blocks=tuple(blocks))
        if room_in_page <= 0:
            return


def _changed_blocks(fd: int, part: FileRange) -> Iterator[tuple[int, bytes]]:
    """The blocks that do not match the range's digests, with their offsets."""
    if not part.digests and not _has_data(fd, part):
        return  # a hole on both sides
    for offset, block in _blocks(fd, part):
        at = (offset - part.offset) // BLOCK_BYTES * _DIGEST_BYTES
        if _differs(block, part.digests[at : at + _DIGEST_BYTES]):
            yield offset, block


def _has_data(fd: int, part: FileRange) -> bool:
    """False if the range is a hole."""
    try:
        return os.lseek(fd, part.offset, os.SEEK_DATA) < part.offset + part.length
    except OSError as error:
        return error.errno != errno.ENXIO


# ---- the destination ----


def batches(entries: Iterable[FileEntry]) -> Iterator[list[FileRange]]:
    """The contents of these files, in requests of a bounded size."""
    batch: list[FileRange] = []
    size = 0
    for entry in entries:
        for offset in range(0, entry.size, RANGE_BYTES):
            length = min(RANGE_BYTES, entry.size - offset)
            if len(batch) == RANGES_MAX or size + length > RANGE_BYTES:
                yield batch
                batch = []
                size = 0
            batch.append(FileRange(path=entry.path, inode=entry.inode, offset=offset, length=length))
            size += length
    if batch:
        yield batch


class Mirror:
    """A directory that no task can use. Only `with_digests` and `write` may run in several threads at once.

    A pass: `begin`; for each page of entries `prepare`, then `with_digests` and `write`, then `finish`; at last `end`.
    """

    def __init__(self, path: str) -> None:
        self._root = Folder.at(path)
        self._index = sqlite3.connect("", check_same_thread=False)
        self._index.executescript("""
            CREATE TABLE files (path BLOB PRIMARY KEY, pass INT, version TEXT, directory BLOB) WITHOUT ROWID;
            CREATE TABLE inodes (inode TEXT PRIMARY KEY, path BLOB) WITHOUT ROWID;
        """)
        # closed by the garbage collector, because a thread of a cancelled step may still use them
        weakref.finalize(self, self._index.close)
        weakref.finalize(self, self._root.close)
        self._pass = 0
        self._settled_ns = 0
        self._gone: set[Names] = set()
        #: then the index has every file of the directory.
        self._began_empty = not self._root.names()
        #: small new files, which `write` creates; and those of them whose metadata it has set, too.
        self._small_new_files: dict[Names, FileEntry] = {}
        self._finished_files: set[Names] = set()

    def begin(self, first: FilePage) -> None:
        """Begin a pass. Raises: OSError, if an empty directory has no room for the volume."""
        disk = os.statvfs(self._root.fd)
        lacking = first.disk_bytes - disk.f_bavail * disk.f_frsize
        if files.is_empty(self._root) and lacking > 0:
            raise OSError(
                errno.ENOSPC, f"the destination needs {(lacking >> 20) + 1} MB more of free disk space"
            )
        self._pass += 1
        self._settled_ns = first.settled_ns
        self._index.execute("DELETE FROM inodes")

    def prepare(self, entries: Sequence[FileEntry]) -> list[FileEntry]:
        """Create the entries with their sizes. Returns those that need contents and metadata."""
        self._small_new_files = {}
        self._finished_files = set()
        keys = [b"/".join(entry.path) for entry in entries]
        versions = self._versions(keys)
        wanted = []
        rows = []
        with files.Parents(self._root) as parents:
            for key, entry in zip(keys, entries, strict=True):
                copied_version = versions.get(key)
                is_unchanged = copied_version == _version(entry)
                is_plain = stat.S_ISREG(entry.mode) and not entry.has_hard_links
                is_absent = copied_version is None and self._began_empty
                is_up_to_date = False
                if is_plain and is_unchanged:
                    is_up_to_date = True
                elif is_plain and is_absent and 0 < entry.size <= _READ_BYTES:
                    self._small_new_files[entry.path] = entry
                    wanted.append(entry)
                elif entry.has_hard_links and self._link(*parents.of(entry.path), entry):
                    pass  # the file's first name gets the contents
                elif self._make(*parents.of(entry.path), entry, is_known=is_unchanged):
                    wanted.append(entry)
                else:
                    is_up_to_date = is_unchanged
                directory = encode(entry) if stat.S_ISDIR(entry.mode) else None
                # "" matches no version, so the file counts as changed until `finish` stores its version
                rows.append((key, self._pass, copied_version if is_up_to_date else "", directory))
        self._index.executemany("REPLACE INTO files VALUES (?, ?, ?, ?)", rows)
        return wanted

    def _versions(self, keys: Sequence[bytes]) -> dict[bytes, str]:
        """By path, what earlier passes have copied. Paths that the index lacks are left out."""
        versions: dict[bytes, str] = {}
        for start in range(0, len(keys), _KEYS_MAX):
            batch = keys[start : start + _KEYS_MAX]
            query = f"SELECT path, version FROM files WHERE path IN ({','.join('?' * len(batch))})"  # noqa: S608
            versions.update(self._index.execute(query, batch))
        return versions

    def _link(self, parent: Folder, name: str, entry: FileEntry) -> bool:
        """Make it a hard link, unless this is the first name of its file."""
        key = b"/".join(entry.path)
        # the prefix keeps the inodes of the source apart from those of this directory
        first = self._first_path(f"theirs {entry.inode}", key)
        if first == key:
            return False
        with suppress(FileNotFoundError):
            parent.remove(name)
        files.link(self._root, tuple(first.split(b"/")), parent, name)
        return True

    def _first_path(self, inode: str, path: bytes) -> bytes:
        """The path under which this pass has first seen the inode; `path` itself, if it has not."""
        self._index.execute("INSERT OR IGNORE INTO inodes VALUES (?, ?)", (inode, path))
        return bytes(self._index.execute("SELECT path FROM inodes WHERE inode = ?", (inode,)).fetchone()[0])

    def _make(self, parent: Folder, name: str, entry: FileEntry, *, is_known: bool) -> bool:
        """Create the entry, or reuse what is there. Returns whether it needs contents and metadata.

        `is_known`: an earlier pass has copied this version of the file.
        """
        key = b"/".join(entry.path)
        is_directory = stat.S_ISDIR(entry.mode)
        is_regular = stat.S_ISREG(entry.mode)
        try:
            facts = parent.look(name)
        except FileNotFoundError:
            files.create(parent, name, entry)
        else:
            # hard links here may be separate files at the source by now, so only the first name keeps the file
            is_shared = (
                is_regular and facts.st_nlink > 1 and self._first_path(f"ours {facts.st_ino}", key) != key
            )
            has_same_type = stat.S_IFMT(facts.st_mode) == stat.S_IFMT(entry.mode)
            is_reusable = has_same_type and (is_directory or is_regular) and not is_shared
            if not is_reusable:
                parent.remove(name)
                files.create(parent, name, entry)
            elif is_regular and is_known:
                return False
            else:
                os.chmod(name, 0o700, dir_fd=parent.fd)
        if is_regular:
            with open(parent.file(name, os.O_WRONLY), "wb", buffering=0) as file:
                file.truncate(entry.size)
        return not is_directory

    def with_digests(self, parts: Sequence[FileRange]) -> list[FileRange]:
        """The ranges with the digests of what this directory has."""
        ranges = []
        for part in parts:
            if part.path in self._small_new_files:
                ranges.append(part)
                continue
            with (
                files.parent_of(self._root, part.path) as (parent, name),
                open(parent.file(name), "rb", buffering=0) as file,
            ):
                blocks = _blocks(file.fileno(), part) if _has_data(file.fileno(), part) else ()
                ranges.append(replace(part, digests=b"".join(_digest(block) for _, block in blocks)))
        return ranges

    def write(self, parts: Sequence[FileRange], answers: Sequence[RangeData]) -> list[FileRange]:
        """Write the blocks of a response. Returns the ranges that it has not covered."""
        if not answers or not all(each.length for each in answers):
            raise ValueError("the source has sent an empty response")
        with _in_turn(is_small_work=len(answers) > _MANY_RANGES), files.Parents(self._root) as parents:
            for part, data in zip(parts, answers, strict=False):
                self._write_range(*parents.of(part.path), part, data)
        rest = []
        for part, data in zip(parts, answers, strict=False):
            if data.length < part.length:
                digests = part.digests[data.length // BLOCK_BYTES * _DIGEST_BYTES :]
                rest.append(
                    replace(
                        part,
                        offset=part.offset + data.length,
                        length=part.length - data.length,
                        digests=digests,
                    )
                )
        return [*rest, *parts[len(answers) :]]

    def _write_range(self, parent: Folder, name: str, part: FileRange, data: RangeData) -> None:
        """Write the blocks of one range. A small new file is also created, and finished if it is complete."""
        if data.is_gone:
            self._gone.add(part.path)
        new = self._small_new_files.pop(part.path, None)
        fd = os.open(name, _CREATE, 0o600, dir_fd=parent.fd) if new else parent.file(name, os.O_WRONLY)
        try:
            end = 0
            for offset, block in data.blocks:
                files.write_at(fd, block, offset)
                end = offset + len(block)
            if new and end != new.size:
                os.ftruncate(fd, new.size)
            if new and data.length >= new.size and files.set_plain_metadata(fd, new):
                self._finished_files.add(part.path)
        finally:
            os.close(fd)

    def finish(self, entries: Sequence[FileEntry], *, is_final: bool) -> None:
        """Set the metadata of what `prepare` has returned. Raises: ValueError, if a final pass has missed a file."""
        gone, self._gone = self._gone, set()
        if gone and is_final:
            raise ValueError(
                f"{files.shown(min(gone))} has changed although all tasks had stopped; another program uses the volume"
            )
        with files.Parents(self._root) as parents:
            for entry in entries:
                if entry.path not in self._finished_files:
                    files.set_metadata(*parents.of(entry.path), entry)
        # later passes may skip only the files that had last changed before the source flushed its file system
        settled = (entry for entry in entries if entry.ctime_ns < self._settled_ns and entry.path not in gone)
        self._index.executemany(
            "UPDATE files SET version = ? WHERE path = ?",
            [(_version(entry), b"/".join(entry.path)) for entry in settled],
        )

    def end(self, *, is_final: bool) -> None:
        """Remove what the source no longer has, and flush. Directories stay private until the final pass."""
        vanished = self._index.execute("DELETE FROM files WHERE pass != ?", (self._pass,)).rowcount
        for key, data in self._index.execute(
            "SELECT path, directory FROM files WHERE directory NOT NULL ORDER BY path DESC"
        ):
            entry = decode(data, FileEntry)
            with files.parent_of(self._root, entry.path) as (parent, name), parent.folder(name) as folder:
                if vanished or not self._began_empty:
                    self._remove_unlisted(folder, key)
                if is_final:
                    files.set_metadata(parent, name, entry)
        mounts.sync(self._root)

    def _remove_unlisted(self, folder: Folder, key: bytes) -> None:
        """Remove the entries of a folder that the index lacks. `key`: the folder's path in the index."""
        names = {(key + b"/" + os.fsencode(name)).lstrip(b"/"): name for name in folder.names()}
        for path in names.keys() - self._versions(list(names)).keys():
            folder.remove(names[path])


def _version(entry: FileEntry) -> str:
    return f"{entry.inode} {entry.ctime_ns} {entry.size}"


def _differs(block: bytes, remote_digest: bytes) -> bool:
    """Whether the destination has other data than this block.

    Without a digest, the other side has a hole there.
    """
    if remote_digest:
        return _digest(block) != remote_digest
    return not _ZEROS.startswith(block)
