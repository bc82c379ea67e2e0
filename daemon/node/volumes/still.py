"""A still: a local directory that shows a volume as it was in a freeze, for restic to read afterwards. Blocking.

Theory: a freeze must not wait for the target, and a node has no room for a second copy of a large volume. So a file
that restic's first pass has stored gets a stand-in: a hole with its size and its metadata, which restic does not read.
Only a file that has changed since is copied, by a reflink or else by comparing blocks. Passes before the freeze do most
of that.

A file counts as unchanged while it has the same inode and ctime. A write through a memory mapping changes ctime only if
the page was clean, so a ctime counts only if it is older than a flush, and never in a file system that has no disk.
"""

import errno
import fcntl
import os
import stat
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field

from daemon.api.volume_data import FileEntry
from daemon.model.storage.directories import is_inner_copy
from daemon.node.volumes import files
from daemon.node.volumes.files import Names
from daemon.node.volumes.mirror import TICK_NS
from plugins import mounts
from plugins.folder import Folder
from plugins.sizes import size

_BLOCK_BYTES = 256 * 1024
#: copies leave a twentieth of the disk to the jobs, but no more than this.
_SPARE_BYTES_MAX = 2 << 30
_IN_MEMORY = ("tmpfs", "ramfs", "hugetlbfs")
#: matches the version of no file.
_UNSETTLED = -1
_VANISHED = (FileNotFoundError, NotADirectoryError)


class Interrupted(Exception):
    """A pass was ended early. Another one can follow."""


@dataclass(slots=True)
class _Directory:
    """What the still has of one directory. A stand-in has only a version, because there may be millions."""

    entry: FileEntry | None = None
    folders: dict[str, _Directory] = field(default_factory=dict)
    versions: dict[str, int] = field(default_factory=dict)
    #: the files that are no stand-ins, with the metadata that `seal` gives them.
    copies: dict[str, FileEntry] = field(default_factory=dict)


def _version(facts: os.stat_result) -> int:
    return facts.st_ctime_ns << 64 | facts.st_ino


def is_larger(path: str, size_bytes: int, file_count: int) -> bool:
    """Whether a directory has more than that."""
    with Folder.at(path) as root:
        for facts in files.sizes(root):
            size_bytes -= facts.st_size
            file_count -= 1
            if size_bytes < 0 or file_count < 0:
                return True
    return False


def remove(place: str) -> None:
    """Remove a directory with stills. What stays is left to the next agent."""
    above, name = os.path.split(place)
    with suppress(OSError), Folder.at(above) as parent:
        parent.remove(name)


class Still:
    """First `outline`, if the volume has a first pass; then `update`, at last in the freeze; then `seal`.

    All methods raise OSError. Those with `goes_on` raise Interrupted as soon as that returns False.
    """

    def __init__(self, source: str, place: str) -> None:
        self.source = source
        self._place = place
        #: a snapshot has the name of the volume's directory.
        self.path = os.path.join(place, os.path.basename(source))
        self._top = _Directory()

    def outline(self, goes_on: Callable[[], bool]) -> None:
        """Make stand-ins for the files that have not changed lately. restic's first pass must begin after this."""
        self._run(_Pass(goes_on, is_outline=True))

    def update(self, goes_on: Callable[[], bool], *, is_frozen: bool) -> None:
        """Copy what has changed."""
        self._run(_Pass(goes_on, is_frozen=is_frozen))

    def _run(self, work: _Pass) -> None:
        os.makedirs(self._place, 0o700, exist_ok=True)
        os.makedirs(self.path, 0o700, exist_ok=True)
        with Folder.at(self.source) as source, Folder.at(self.path) as root:
            work.run(source, root, self._top)

    def is_stand_in(self, path: Sequence[str]) -> bool:
        """Whether restic must not read this file."""
        *above, name = path
        directory = self._top
        for each in above:
            directory = directory.folders.get(each) or _Directory()
        return name in directory.versions and name not in directory.copies

    def seal(self) -> None:
        """Give the copies and the directories their metadata, which the freeze has had no time for."""
        with Folder.at(self.path) as root:
            _seal(root, self._top)


def _seal(folder: Folder, directory: _Directory) -> None:
    for name, inner in directory.folders.items():
        with folder.folder(name) as below:
            _seal(below, inner)
    for name, entry in directory.copies.items():
        files.set_metadata(folder, name, entry)
    assert directory.entry is not None
    files.set_metadata(folder, ".", directory.entry)


class _Pass:
    """One walk over a volume."""

    def __init__(
        self, goes_on: Callable[[], bool], *, is_outline: bool = False, is_frozen: bool = False
    ) -> None:
        self._goes_on = goes_on
        self._is_outline = is_outline
        self._is_frozen = is_frozen
        #: by device, the time before which a ctime counts.
        self._settled_ns: dict[int, int] = {}
        #: the first name of each file with hard links, by device and inode.
        self._first_names: dict[tuple[int, int], Names] = {}
        self._buffers = bytearray(_BLOCK_BYTES), bytearray(_BLOCK_BYTES)
        self._root: Folder

    def run(self, source: Folder, root: Folder, top: _Directory) -> None:
        self._root = root
        self._walk(source, root, top, ())

    def _require_time(self) -> None:
        if not self._goes_on():
            raise Interrupted

    def _flush(self, source: Folder) -> None:
        """Once for each file system, but not in the freeze, where it could take long."""
        device = os.fstat(source.fd).st_dev
        if self._is_frozen or device in self._settled_ns:
            return
        is_in_memory = mounts.file_system_of(source) in _IN_MEMORY
        self._settled_ns[device] = 0 if is_in_memory else time.time_ns() - TICK_NS
        mounts.sync(source)

    def _walk(self, source: Folder, still: Folder, directory: _Directory, path: Names) -> None:
        if len(path) >= files.DEPTH_MAX:
            raise OSError(errno.ELOOP, f"directories are nested too deep at {files.shown(path)}")
        self._flush(source)
        directory.entry = files.describe(source, ".", path)
        gone = {*directory.versions, *directory.folders}
        # sorted, so that the same name of a file with hard links comes first in each pass
        for name in sorted(source.names()):
            self._require_time()
            try:
                if self._visit(source, still, directory, name):
                    gone.discard(name)
            except OSError as error:
                # a running task may replace any file by another kind
                if self._is_frozen or not (isinstance(error, _VANISHED) or error.errno == errno.EINVAL):
                    raise
                gone.add(name)
        for name in gone:
            _forget(still, directory, name)

    def _visit(self, source: Folder, still: Folder, directory: _Directory, name: str) -> bool:
        """Bring one name up to date. Returns whether it belongs in the still."""
        facts = source.look(name)
        is_unchanged = directory.versions.get(name) == _version(facts)
        if is_unchanged and facts.st_nlink == 1:
            return True
        if stat.S_ISSOCK(facts.st_mode) or is_inner_copy(name):
            return False
        assert directory.entry is not None
        path = (*directory.entry.path, os.fsencode(name))
        if stat.S_ISDIR(facts.st_mode):
            if name not in directory.folders:
                _forget(still, directory, name)
                still.make(name, 0o700).close()
                directory.folders[name] = _Directory()
            with source.folder(name) as below, still.folder(name) as copy:
                self._walk(below, copy, directory.folders[name], path)
            return True
        is_settled = facts.st_ctime_ns < self._settled_ns.get(facts.st_dev, 0)
        if self._is_outline and not (is_settled and stat.S_ISREG(facts.st_mode) and facts.st_size):
            return False
        first = path
        if facts.st_nlink > 1:
            first = self._first_names.setdefault((facts.st_dev, facts.st_ino), path)
        if is_unchanged and first == path:
            return True
        if first != path and self._is_linked(still, name, first) and is_unchanged:
            return True
        entry = files.describe(source, name, path)
        self._replace(source, still, directory, name, entry, first)
        is_same_file = (entry.ctime_ns, entry.inode) == (facts.st_ctime_ns, files.inode_of(facts))
        directory.versions[name] = _version(facts) if is_settled and is_same_file else _UNSETTLED
        return True

    def _is_linked(self, still: Folder, name: str, first: Names) -> bool:
        with suppress(FileNotFoundError), files.parent_of(self._root, first) as (parent, first_name):
            return os.path.samestat(parent.look(first_name), still.look(name))
        return False

    def _replace(
        self, source: Folder, still: Folder, directory: _Directory, name: str, entry: FileEntry, first: Names
    ) -> None:
        """Give the still a stand-in, a copy or a further name of the file."""
        earlier = directory.copies.get(name)
        is_file = stat.S_ISREG(entry.mode) and first == entry.path
        # a copy with several names may stand for separate files by now
        can_reuse = is_file and earlier is not None and stat.S_ISREG(earlier.mode)
        if not (can_reuse and still.look(name).st_nlink == 1):
            _forget(still, directory, name)
            if first == entry.path:
                files.create(still, name, entry)
            else:
                files.link(self._root, first, still, name)
        directory.versions[name] = _UNSETTLED
        if not self._is_outline:
            directory.copies[name] = entry
        if not is_file:
            return
        with ExitStack() as stack:
            copy = still.file(name, os.O_RDWR)
            stack.callback(os.close, copy)
            if self._is_outline:
                os.ftruncate(copy, entry.size)
                files.set_metadata(still, name, entry)
                return
            original = source.file(name)
            stack.callback(os.close, original)
            self._copy(original, copy, entry.size)

    def _copy(self, original: int, copy: int, size_bytes: int) -> None:
        os.ftruncate(copy, size_bytes)
        with suppress(OSError):
            fcntl.ioctl(copy, fcntl.FICLONE, original)
            return
        _require_room(copy, (os.fstat(original).st_blocks - os.fstat(copy).st_blocks) * 512)
        new, old = self._buffers
        for offset in _blocks_with_data((original, copy), size_bytes):
            self._require_time()
            length = os.preadv(original, [new], offset)
            if os.preadv(copy, [old], offset) != length and self._is_frozen:
                raise OSError(errno.EBUSY, "a program that is no task of the volume writes to it")
            differs = new != old if length == _BLOCK_BYTES else new[:length] != old[:length]
            if differs:
                files.write_at(copy, bytes(new[:length]), offset)


def _forget(still: Folder, directory: _Directory, name: str) -> None:
    directory.folders.pop(name, None)
    directory.versions.pop(name, None)
    directory.copies.pop(name, None)
    with suppress(FileNotFoundError):
        still.remove(name)


def _blocks_with_data(fds: Sequence[int], size_bytes: int) -> Iterator[int]:
    """The offsets of blocks, without the holes that all these files have."""
    offset = 0
    while offset < size_bytes:
        offset = min(_next_data(fd, offset, size_bytes) for fd in fds)
        if offset < size_bytes:
            yield offset
        offset += _BLOCK_BYTES


def _next_data(fd: int, offset: int, size_bytes: int) -> int:
    try:
        return os.lseek(fd, offset, os.SEEK_DATA)
    except OSError as error:
        return size_bytes if error.errno == errno.ENXIO else offset


def _require_room(fd: int, more_bytes: int) -> None:
    disk = os.statvfs(fd)
    spare = min(disk.f_blocks * disk.f_frsize // 20, _SPARE_BYTES_MAX)
    if more_bytes > 0 and more_bytes + spare > disk.f_bavail * disk.f_frsize:
        raise OSError(
            errno.ENOSPC,
            f"free some space on the agent's data disk, which has {size(disk.f_bavail * disk.f_frsize)} left, "
            f"and needs {size(more_bytes + spare)} for the copy of a file",
        )
