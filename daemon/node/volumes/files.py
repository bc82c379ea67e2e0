"""Lists and creates the files of a volume or ephemeral disk with their metadata. No link is followed. Blocking."""

import errno
import os
import stat
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass

from daemon.api.volume_data import FileEntry
from daemon.model.storage.directories import is_inner_copy
from plugins import mounts
from plugins.folder import Folder

#: a path, as the names below some root.
Names = tuple[bytes, ...]

#: each level needs a file descriptor.
DEPTH_MAX = 128
#: the root of a new file system has it.
LOST_AND_FOUND = "lost+found"
#: the directory of an import, before and after its commit.
IMPORTING, IMPORTED = ".encamp-importing", ".encamp-imported"
#: the directory into which restic restores.
RESTORING = ".encamp-restore"
#: labels belong to the policy of one machine.
_LOCAL_XATTR = b"security.selinux"
_VANISHED = (FileNotFoundError, NotADirectoryError)


def shown(path: Names) -> str:
    """A path for messages."""
    return repr(b"/".join(path).decode(errors="replace")[:300] or ".")


def is_valid_name(name: bytes) -> bool:
    """Whether the name can only refer to an entry of its own directory."""
    return name not in (b"", b".", b"..") and b"/" not in name


def _check_path(path: Names, names: Names) -> None:
    """Check the depth of a path, and these of its names. Raises: ValueError."""
    for name in names:
        if not is_valid_name(name):
            raise ValueError(f"the path {shown(path)} leaves the volume")
    if len(path) > DEPTH_MAX:
        raise ValueError(f"the path {shown(path)} is nested more than {DEPTH_MAX} deep")


@contextmanager
def parent_of(root: Folder, path: Names, *, make: int | None = None) -> Iterator[tuple[Folder, str]]:
    """The directory that contains a path, and the last name. Raises: ValueError if it leaves `root`; OSError."""
    _check_path(path, path)
    *above, name = [os.fsdecode(each) for each in path] or ["."]
    with root.reach(above, make=make) as parent:
        yield parent, name


class Parents(ExitStack):
    """Like `parent_of` for many paths in a row: neighbours share their open directory."""

    def __init__(self, root: Folder) -> None:
        super().__init__()
        self._root = root
        self._parent: Folder | None = None
        self._parent_path: Names = ()

    def of(self, path: Names) -> tuple[Folder, str]:
        """The directory that contains a path, and the last name.

        The directory is valid until the next call.
        """
        if path and self._parent is not None and self._parent_path == path[:-1]:
            _check_path(path, path[-1:])
            return self._parent, os.fsdecode(path[-1])
        self._parent = None
        self.close()
        parent, name = self.enter_context(parent_of(self._root, path))
        self._parent = parent
        self._parent_path = path[:-1]
        return parent, name


@dataclass(frozen=True)
class Walk:
    """A depth-first walk in the order of names, which can resume at any path."""

    #: entries before it are skipped, except the directories that lead to it.
    start: Names
    #: given a directory's parent, the directory and its path: whether to list its contents. It may raise OSError.
    may_enter: Callable[[Folder, Folder, Names], bool]
    #: a directory comes after its contents, instead of before them.
    directories_last: bool = False
    with_xattrs: bool = False
    #: a file that vanishes meanwhile is no error.
    skips_vanished: bool = False

    def entries(self, parent: Folder, name: str, path: Names) -> Generator[tuple[Folder, FileEntry]]:
        """The entry `name`, whose path is `path`, and all below it, each with its directory. Raises: OSError."""
        entry = describe(parent, name, path, with_xattrs=self.with_xattrs)
        if not self.directories_last:
            yield parent, entry
        if stat.S_ISDIR(entry.mode):
            with parent.folder(name) as folder:
                if self.may_enter(parent, folder, path):
                    yield from self._contents(folder, path)
        if self.directories_last:
            yield parent, entry

    def _contents(self, folder: Folder, path: Names) -> Iterator[tuple[Folder, FileEntry]]:
        depth = len(path)
        leads_to_start = len(self.start) > depth and self.start[:depth] == path
        first = self.start[depth] if leads_to_start else b""
        names = [name for name in map(os.fsencode, folder.names()) if name >= first]
        for name in sorted(names):
            try:
                yield from self.entries(folder, os.fsdecode(name), (*path, name))
            except _VANISHED:
                if not self.skips_vanished:
                    raise


def walk(root: Folder, after: Names | None = None) -> Generator[tuple[Folder, FileEntry]]:
    """The entries after a path, each with its directory, in the order of their paths. Sockets are left out.

    Raises: OSError, but not for files that vanish meanwhile.
    """
    mount = mounts.mount_of(root)

    def may_enter(_parent: Folder, folder: Folder, path: Names) -> bool:
        if mounts.mount_of(folder) != mount:
            raise OSError(errno.EXDEV, f"another file system is mounted at {shown(path)}; unmount it")
        if len(path) >= DEPTH_MAX:
            raise OSError(errno.ELOOP, f"directories are nested {DEPTH_MAX} deep at {shown(path)}")
        return True

    volume = Walk(after or (), may_enter, with_xattrs=True, skips_vanished=True)
    with closing(volume.entries(root, ".", ())) as entries:
        for parent, entry in entries:
            is_new = after is None or entry.path > after
            if is_new and not stat.S_ISSOCK(entry.mode):
                yield parent, entry


def sizes(folder: Folder, depth: int = DEPTH_MAX) -> Generator[os.stat_result]:
    """What `stat` says of each regular file. It is several times faster than `walk`."""
    for name in folder.names():
        try:
            facts = folder.look(name)
            if stat.S_ISREG(facts.st_mode):
                yield facts
            elif depth and stat.S_ISDIR(facts.st_mode):
                with folder.folder(name) as below:
                    yield from sizes(below, depth - 1)
        except _VANISHED:
            continue


def inode_of(facts: os.stat_result) -> str:
    return f"{facts.st_dev}:{facts.st_ino}"


def describe(parent: Folder, name: str, path: Names, *, with_xattrs: bool = True) -> FileEntry:
    """Read the metadata of a file of any type. Raises: OSError."""
    facts = parent.look(name)
    return FileEntry(
        path=path,
        mode=facts.st_mode,
        uid=facts.st_uid,
        gid=facts.st_gid,
        size=facts.st_size if stat.S_ISREG(facts.st_mode) else 0,
        mtime_ns=facts.st_mtime_ns,
        ctime_ns=facts.st_ctime_ns,
        inode=inode_of(facts),
        has_hard_links=facts.st_nlink > 1 and not stat.S_ISDIR(facts.st_mode),
        link_target=os.readlink(os.fsencode(name), dir_fd=parent.fd) if stat.S_ISLNK(facts.st_mode) else b"",
        device=facts.st_rdev,
        xattrs=_xattrs(parent.path_of(name)) if with_xattrs else {},
    )


def _xattrs(path: str) -> dict[bytes, bytes]:
    try:
        if not (listed := os.listxattr(path, follow_symlinks=False)):
            return {}
        names = map(os.fsencode, listed)
        return {
            name: os.getxattr(path, name, follow_symlinks=False) for name in names if name != _LOCAL_XATTR
        }
    except OSError as error:
        if error.errno not in (errno.ENOTSUP, errno.ENODATA):
            raise
        return {}


def open_listed(parent: Folder, name: str, inode: str) -> int | None:
    """A file descriptor, which the caller closes; None if the name no longer refers to that file."""
    try:
        fd = parent.file(name)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EINVAL):
            raise
        return None
    if inode_of(os.fstat(fd)) == inode:
        return fd
    os.close(fd)
    return None


def create(parent: Folder, name: str, entry: FileEntry) -> None:
    """Create an empty file of the entry's type, which only the agent can use until `set_metadata`."""
    if stat.S_ISDIR(entry.mode):
        os.mkdir(name, 0o700, dir_fd=parent.fd)
    elif stat.S_ISLNK(entry.mode):
        os.symlink(entry.link_target, name, dir_fd=parent.fd)
    elif stat.S_ISREG(entry.mode):
        os.close(parent.create(name, 0o600))
    else:
        os.mknod(name, stat.S_IFMT(entry.mode) | 0o600, entry.device, dir_fd=parent.fd)


def link(root: Folder, existing: Names, parent: Folder, name: str) -> None:
    """Create a hard link."""
    with parent_of(root, existing) as (source, first):
        os.link(first, name, src_dir_fd=source.fd, dst_dir_fd=parent.fd, follow_symlinks=False)


def set_owner(parent: Folder, name: str, entry: FileEntry) -> None:
    """Give a file the entry's owner. An agent without root keeps its own user as the owner."""
    if os.geteuid() == 0:
        os.chown(name, entry.uid, entry.gid, dir_fd=parent.fd, follow_symlinks=False)


def set_metadata(parent: Folder, name: str, entry: FileEntry) -> None:
    """Set the owner, extended attributes, mode and time of a file that no task can replace meanwhile."""
    if stat.S_IFMT(parent.look(name).st_mode) != stat.S_IFMT(entry.mode):
        raise ValueError(f"{shown(entry.path)} is listed twice, with different types")
    # the owner comes first, because changing it clears setuid bits and capabilities
    set_owner(parent, name, entry)
    path = parent.path_of(name)
    present = _xattrs(path)
    for key in present.keys() - entry.xattrs.keys():
        os.removexattr(path, key, follow_symlinks=False)
    for key, value in entry.xattrs.items() - present.items():
        try:
            if key != _LOCAL_XATTR:
                os.setxattr(path, key, value, follow_symlinks=False)
        except OSError as error:
            why = f"the extended attribute {shown((key,))} of {shown(entry.path)} cannot be set: {error.strerror}"
            raise OSError(error.errno, why) from None
    if not stat.S_ISLNK(entry.mode):
        os.chmod(name, stat.S_IMODE(entry.mode), dir_fd=parent.fd)
    os.utime(name, ns=(entry.mtime_ns, entry.mtime_ns), dir_fd=parent.fd, follow_symlinks=False)


def set_plain_metadata(fd: int, entry: FileEntry) -> bool:
    """A faster `set_metadata` for an open file. Does nothing, and says so, if extended attributes are involved."""
    try:
        if entry.xattrs or any(os.fsencode(each) != _LOCAL_XATTR for each in os.listxattr(fd)):
            return False
    except OSError:
        return False
    set_owner_mode_and_time(fd, entry)
    return True


def set_owner_mode_and_time(fd: int, entry: FileEntry) -> None:
    """Set all metadata of an open file or directory, except its extended attributes."""
    if os.geteuid() == 0:
        os.fchown(fd, entry.uid, entry.gid)
    os.fchmod(fd, stat.S_IMODE(entry.mode))
    os.utime(fd, ns=(entry.mtime_ns, entry.mtime_ns))  # path: none, a descriptor


def write_at(fd: int, data: bytes, offset: int) -> None:
    """Write all of the data: on a disk that fills up, one call writes only a part."""
    while data:
        written = os.pwrite(fd, data, offset)
        data = data[written:]
        offset += written


def open_root(path: str) -> Folder:
    """Open the directory of a volume. A task could replace an inner copy by a link. Raises: OSError."""
    above, name = os.path.split(path)
    if not is_inner_copy(name):
        return Folder.at(path)
    with Folder.at(above) as parent:
        return parent.folder(name)


def snapshot_root(restored: Folder) -> str:
    """The name of a snapshot's only entry, which is the volume's directory. Raises: ValueError."""
    names = restored.names()
    if len(names) != 1:
        raise ValueError("the snapshot is not the backup of a volume")
    return names[0]


def move(source: Folder, target: Folder, name: str) -> None:
    """Move an entry to another directory of the same file system."""
    mode = source.look(name).st_mode
    # only root can move a directory that it may not write to
    is_locked = os.geteuid() != 0 and stat.S_ISDIR(mode) and not mode & stat.S_IWUSR
    if is_locked:
        os.chmod(name, mode | stat.S_IWUSR, dir_fd=source.fd)
    os.rename(name, name, src_dir_fd=source.fd, dst_dir_fd=target.fd)
    if is_locked:
        os.chmod(name, mode, dir_fd=target.fd)


def is_empty(root: Folder) -> bool:
    return not set(root.names()) - {LOST_AND_FOUND}


def lift(root: Folder, name: str) -> None:
    """Move the contents of a directory up into `root`, which also gets its metadata. It can be repeated."""
    entry = describe(root, name, ())
    with root.folder(name) as inner:
        for child in inner.names():
            move(inner, root, child)
    set_metadata(root, ".", entry)
    os.rmdir(name, dir_fd=root.fd)
    os.utime(root.fd, ns=(entry.mtime_ns, entry.mtime_ns))
    mounts.sync(root)


def settle_import(path: str) -> None:
    """Undo an import that was not committed, or finish one that was."""
    if os.path.lexists(f"{path}/{IMPORTING}"):
        with open_root(path) as root:
            root.remove(IMPORTING)
    if os.path.lexists(f"{path}/{IMPORTED}"):
        with open_root(path) as root:
            lift(root, IMPORTED)
