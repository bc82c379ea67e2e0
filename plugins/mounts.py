"""Mounts for the node and for drivers: tmpfs for secrets, bind mounts of volumes and files, and lists of mounts.

Theory: a directory is removed only when nothing is mounted below it any more. Otherwise the removal could delete files
in an operator's volume. `/proc/self/mountinfo` is the only source for this check. Mount targets are given as file
descriptors, because a task may have replaced a directory by a link.
Linux only. It calls mount(2) and umount2(2) directly, so that no program is needed.
"""

import errno
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path, PurePath

from plugins import syscalls
from plugins.folder import Folder, by_descriptor

_MS_RDONLY = 1
_MS_NOSUID = 2
_MS_NODEV = 4
_MS_NOEXEC = 8
_MS_REMOUNT = 32
_MS_NOSYMFOLLOW = 256
_MS_BIND = 4096
_MS_REC = 16384
_MS_PRIVATE = 1 << 18
_MS_SHARED = 1 << 20
_MNT_DETACH = 2
#: words of mount(8). statvfs(3) reports these flags with the same numbers.
_FLAGS = {
    "ro": _MS_RDONLY,
    "nosuid": _MS_NOSUID,
    "nodev": _MS_NODEV,
    "noexec": _MS_NOEXEC,
    "noatime": 1024,
    "nodiratime": 2048,
}
#: the file systems that other machines can mount too. An unknown one counts as local, which loses no data.
SHARED_FILE_SYSTEMS = frozenset({
    "afs", "beegfs", "ceph", "cifs", "gfs2", "glusterfs", "gpfs", "lustre", "nfs", "nfs4", "ocfs2", "smb3",
    "fuse.ceph-fuse", "fuse.gcsfuse", "fuse.glusterfs", "fuse.juicefs", "fuse.mfs", "fuse.rclone", "fuse.s3fs",
    "fuse.seaweedfs", "fuse.sshfs",
})  # fmt: skip


def can_mount() -> bool:
    """True for root. A container without the privilege finds out only when it tries to mount."""
    return os.geteuid() == 0


def mount_tmpfs(target: Folder, *, size_mb: int, mode: int, uid: int, gid: int) -> None:
    """Mount a tmpfs over a directory. Raises OSError."""
    options = f"size={size_mb}m,mode={mode:o},uid={uid},gid={gid}"
    syscalls.mount("tmpfs", by_descriptor(target.fd), "tmpfs", _MS_NOSUID | _MS_NODEV | _MS_NOEXEC, options)


def bind(source: int, parent: Folder, name: str) -> None:
    """Bind-mount what a file descriptor refers to, with all mounts inside, on a file or directory. Raises OSError."""
    with parent.handle(name) as target:
        syscalls.mount(by_descriptor(source), by_descriptor(target), "", _MS_BIND | _MS_REC)


def bind_with(flags: Iterable[str], source: str, parent: Folder, name: str) -> None:
    """Bind-mount `source` on a directory, with these flags besides its own. Raises OSError; then nothing is mounted."""
    with parent.folder(name) as hidden:
        syscalls.mount(source, by_descriptor(hidden.fd), "", _MS_BIND)
    with parent.folder(name) as shown:
        if mount_of(shown) == mount_of(parent):
            raise OSError(errno.ESTALE, "the directory was moved while a volume was mounted there", name)
        target = by_descriptor(shown.fd)
        try:
            syscalls.mount("", target, "", _MS_PRIVATE)
            kept = os.statvfs(shown.fd).f_flag & sum(_FLAGS.values())
            syscalls.mount(
                "", target, "", _MS_BIND | _MS_REMOUNT | kept | sum({_FLAGS[each] for each in flags})
            )
        except OSError:
            syscalls.umount(target, _MNT_DETACH)
            raise


def hide_links(path: str) -> None:
    """Give this process mounts of its own, in which no link below a directory is followed. Raises OSError."""
    os.unshare(os.CLONE_NEWNS)
    syscalls.mount("", "/", "", _MS_PRIVATE | _MS_REC)
    syscalls.mount(path, path, "", _MS_BIND | _MS_REC)
    kept = os.statvfs(path).f_flag & sum(_FLAGS.values())
    syscalls.mount("", path, "", _MS_BIND | _MS_REMOUNT | _MS_NOSYMFOLLOW | kept)


def make_shared(path: Path) -> None:
    """Let mounts below a directory propagate to and from containers. Raises OSError.

    Unless it is on a shared mount already, as with systemd, the directory is mounted on itself.
    """
    with Folder.at(path) as folder:
        wanted = mount_of(folder).split()[1].encode()
    with open("/proc/self/mountinfo", "rb") as lines:
        fields = next((line.split(b" - ")[0].split() for line in lines if line.split()[0] == wanted), [])
    if not any(each.startswith(b"shared:") for each in fields[6:]):
        syscalls.mount(str(path), str(path), "", _MS_BIND | _MS_REC)
        syscalls.mount("", str(path), "", _MS_SHARED | _MS_REC)


def sync(folder: Folder) -> None:
    """Wait until the file system of a directory has everything on disk. Raises OSError."""
    syscalls.syncfs(folder.fd)


def mount_of(folder: Folder) -> str:
    """The kernel's id of the mount that contains a directory."""
    with open(f"/proc/self/fdinfo/{folder.fd}", "rb", buffering=0) as file:
        return next(line for line in file.read(4096).decode().splitlines() if line.startswith("mnt_id:"))


def mount_point_of(path: str) -> str:
    """Where the file system that contains a path is mounted."""
    path = os.path.realpath(path)
    while path != "/" and not os.path.ismount(path):
        path = os.path.dirname(path)
    return path


def file_system_of(folder: Folder) -> str:
    """The type of the file system that contains a directory, such as `ext4`."""
    wanted = mount_of(folder).split()[1].encode()
    with open("/proc/self/mountinfo", "rb") as lines:
        line = next((line for line in lines if line.split()[0] == wanted), b" - unknown")
    return line.partition(b" - ")[2].split()[0].decode(errors="replace")


def file_systems() -> dict[str, str]:
    """The type of the file system at each mount point. Of several mounts at one point, the last is on top."""
    with open("/proc/self/mountinfo", "rb") as lines:
        return {
            _target(line): line.partition(b" - ")[2].split()[0].decode(errors="replace") for line in lines
        }


def _target(line: bytes) -> str:
    """The mount point in a line of mountinfo."""
    return os.fsdecode(line.split()[4].decode("unicode_escape").encode("latin-1"))


def unmount(folder: Folder) -> None:
    """Detach the mount whose root this is. Raises OSError."""
    syscalls.umount(by_descriptor(folder.fd), _MNT_DETACH)


def mounts_below(root: Path, types: Collection[str] = ()) -> list[Path]:
    """Mount points at or below `root`, the deepest first. `types`: only those of such file systems."""
    real = os.path.realpath(root)
    found: list[str] = []
    # a part of the path that the kernel does not escape: most lines need no decoding
    plain = max(re.findall(rb"[\w-]*", os.fsencode(real)), key=len)
    with open("/proc/self/mountinfo", "rb") as lines:
        for line in lines:
            if plain not in line:
                continue
            if types and line.partition(b" - ")[2].split()[0].decode(errors="replace") not in types:
                continue
            target = _target(line)
            if target == real or target.startswith(real + "/"):
                found.append(target)
    # a mount on top of another one is later in the list, and must be removed first
    return [Path(target) for target in reversed(found)]


def unmount_below(root: Path) -> None:
    """Unmount everything at or below `root`. Every process sees this at once, even if a mount is still in use.

    Raises OSError for the first mount that stays.
    """
    real = Path(os.path.realpath(root))
    pending = mounts_below(real)
    while pending:
        target = pending.pop(0)
        # A bind mount shares its events with its source, whose own inner mounts would be unmounted too.
        for outer in {*target.parents}.intersection(pending):
            with _mount_point(real, outer) as point:
                syscalls.mount("", point, "", _MS_PRIVATE)
        with _mount_point(real, target) as point:
            syscalls.umount(point, _MNT_DETACH)


@contextmanager
def _mount_point(root: Path, target: Path) -> Iterator[str]:
    """A path for a mount at or below `root` that no link can redirect. Raises OSError."""
    # start from the parent directory, since the root itself may be a mount
    *parts, last = target.relative_to(root.parent).parts
    with Folder.at(root.parent) as top, top.reach(parts) as parent, parent.handle(last) as handle:
        yield by_descriptor(handle)


def is_in_share(path: str, types: Mapping[str, str]) -> bool:
    """Whether a path without links is on a network share, by the result of `file_systems`."""
    innermost_first = map(str, (path, *PurePath(path).parents))
    return next((types[point] for point in innermost_first if point in types), "") in SHARED_FILE_SYSTEMS
