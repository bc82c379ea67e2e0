"""What a node asks of, and does to, the directory of a volume around restic's work. Blocking."""

import errno
import os
import stat
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from daemon.model.errors import Conflict
from daemon.model.storage.directories import INNER_DISK_ADVICE, STABLE_FILE_SYSTEMS, Directory, is_inner_copy
from daemon.node.volumes import files
from plugins import mounts, syscalls
from plugins.folder import Folder
from plugins.sizes import size

#: a restore leaves a twentieth of the free space to the jobs that are running, but no more than this.
_SPARE_BYTES = 256 << 20


def look_at(path: str) -> Directory:
    """The identity of a directory, and whether it is empty. Raises: OSError."""
    if os.path.exists(path) and not os.path.isdir(path):
        return Directory("device", is_empty=False)
    with Folder.at(path) as root:
        identity = mounts.file_system_of(root)
        if identity in STABLE_FILE_SYSTEMS and (birth_ns := syscalls.birth_time_ns(root.fd)):
            identity += f":{os.fstat(root.fd).st_ino}:{birth_ns}"
    try:
        with os.scandir(path) as entries:
            names = (entry.name for entry in entries if not is_inner_copy(entry.name))
            is_empty = all(name in (files.LOST_AND_FOUND, files.IMPORTING) for name in names)
            return Directory(identity, is_empty)
    except PermissionError:
        return Directory(identity, is_empty=False)


def has_only_folders(path: str, depth: int) -> bool:
    """Whether a directory has nothing but folders, at most `depth` levels of them. False if it cannot be read."""

    def is_bare(folder: Folder, levels: int) -> bool:
        for name in folder.names():
            if not levels:
                return False
            with folder.folder(name) as inner:
                if not is_bare(inner, levels - 1):
                    return False
        return True

    try:
        with Folder.at(path) as root:
            return is_bare(root, depth)
    except OSError:
        return False  # also for a file or a link


def flush(path: str) -> str:
    """Sync the directory's file system.

    Afterwards, the next write to each mapped page changes its file's times. Returns the real path.
    """
    with Folder.at(path) as root:
        mounts.sync(root)
    return os.path.realpath(path)


def mark_for_reading(path: str, since_ns: int) -> None:
    """Give the files that were modified since then a new ctime, so that restic does not skip them.

    A write through a memory mapping changes no time while its page is dirty, as it may have been when restic read it.
    """
    with Folder.at(path) as root:
        _mark_below(root, since_ns, files.DEPTH_MAX)


def _mark_below(folder: Folder, since_ns: int, depth: int) -> None:
    for name in folder.names():
        # restic reports what it cannot read
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            facts = folder.look(name)
            if stat.S_ISDIR(facts.st_mode) and depth:
                with folder.folder(name) as below:
                    _mark_below(below, since_ns, depth - 1)
            elif stat.S_ISREG(facts.st_mode) and facts.st_mtime_ns >= since_ns:
                _renew_ctime(folder, name)


def _renew_ctime(folder: Folder, name: str) -> None:
    try:
        syscalls.touch_access_time(folder.fd, name)
    except OSError as error:
        if error.errno != errno.EROFS:
            raise


def require_room(needs: Mapping[str, tuple[int, int]]) -> None:
    """Check that the disks have room for a restore.

    `needs`: bytes and files by directory. Raises: Conflict, OSError.
    """
    needed_by_disk: Counter[tuple[int, int]] = Counter()
    for path, (size_bytes, file_count) in needs.items():
        disk = os.statvfs(path)
        # needs add up per device, but a directory with a project quota counts apart; it reports another size
        key = os.stat(path).st_dev, disk.f_blocks
        needed_by_disk[key] += size_bytes + file_count * disk.f_frsize
        free = disk.f_bavail * disk.f_frsize
        if needed_by_disk[key] > free - min(_SPARE_BYTES, free // 20):
            raise Conflict(
                f"the restore needs up to {size(needed_by_disk[key])} and a reserve, but {os.path.dirname(path)} has "
                f"{size(free)} free; free some space, or use -node. If the files are sparse, use -skip-space-check"
            )
        if disk.f_files and file_count > disk.f_favail:
            raise Conflict(
                f"the restore needs {file_count} inodes, but the disk has {disk.f_favail}; use -node"
            )


def clear(path: str, *, is_registered: bool) -> str:
    """Remove what an interrupted attempt has restored. Returns the directory to restore into.

    Raises Conflict if a registered directory has other files, because those may be the user's.
    """
    with files.open_root(path) as root:
        names = set(root.names())
        if is_registered:
            names.discard(files.LOST_AND_FOUND)
            # a container that only reads it may have started first, and has had its mount points created
            others = sorted(name for name in names - {files.RESTORING} if not _is_bare(Path(path, name)))
            if others and (mounted := mounts.mounts_below(Path(path, others[0]))):
                raise Conflict(
                    f"a restore cannot write to the disk that is mounted at {mounted[-1]}, inside {path}; "
                    f"{INNER_DISK_ADVICE}"
                )
            if others:
                raise Conflict(f"{path} is not empty on this node: it has {others[0]!r}; move that away")
        for name in names:
            root.remove(name)
        root.make(files.RESTORING, 0o700).close()
    return f"{path}/{files.RESTORING}"


def _is_bare(path: Path) -> bool:
    return (
        not path.is_symlink()
        and not mounts.mounts_below(path)
        and has_only_folders(str(path), files.DEPTH_MAX)
    )


def unwrap(path: str) -> None:
    """Move the restored files up into the volume. A snapshot has the volume's directory as its only entry."""
    with Folder.at(path) as root, root.folder(files.RESTORING) as restored:
        unique = os.urandom(16).hex()
        os.rename(files.snapshot_root(restored), unique, src_dir_fd=restored.fd, dst_dir_fd=root.fd)
        root.remove(files.RESTORING)
        files.lift(root, unique)


def linked_into(directory: str, paths: Iterable[str]) -> dict[str, str]:
    """Those of the paths that lead into a directory only through a link, each with its real path."""
    real_paths = {path: os.path.realpath(path) for path in paths if not Path(path).is_relative_to(directory)}
    return {path: real for path, real in real_paths.items() if Path(real).is_relative_to(directory)}


def retarget_links(folder: str, root: str) -> None:
    """Keep the meaning of links in a copy of `folder` at `root`, which no task uses yet. Raises: OSError.

    An absolute link into the folder would lead to the superseded data, and a relative one out of it to nothing.
    """
    for parent, folders, names in os.walk(root):
        former_parent = os.path.join(folder, os.path.relpath(parent, root))
        for name in (*folders, *names):
            link = Path(parent, name)
            if not link.is_symlink():
                continue
            text = os.readlink(link)
            target = os.path.normpath(os.path.join(former_parent, text))
            is_inside = Path(target).is_relative_to(folder)
            if is_inside and os.path.isabs(text):
                _replace_link(link, os.path.relpath(target, former_parent))
            elif not is_inside and text.startswith("..") and os.path.exists(target):
                _replace_link(link, target)


def _replace_link(link: Path, target: str) -> None:
    facts = link.lstat()
    link.unlink()
    link.symlink_to(target)
    os.lchown(link, facts.st_uid, facts.st_gid)
    with Folder.at(link.parent) as parent:
        os.fsync(parent.fd)
