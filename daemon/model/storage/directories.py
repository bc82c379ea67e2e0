"""Decides whether the directory at a volume's path is the one that has its data. Pure.

Theory: an identity is the type of the file system, the inode number and the birth time. These survive reboots and
renumbered devices, and need no file in the volume. Where they are not stable, it is the type alone, which still tells
a network share from its bare mount point.
"""

from fnmatch import fnmatchcase
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.storage.volume import Adoption, DynamicVolume, VolumeOutcome

#: a copy outside of the agent's directory has this in its name, followed by the beginning of its id.
COPY_MARK = ".encamp-"
#: a volume that is a whole file system has the copies of its restores inside.
INNER_COPY_GLOB = COPY_MARK + 8 * "[0-9a-f]"
#: these keep inode numbers and birth times on the disk.
STABLE_FILE_SYSTEMS = ("ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs")
INNER_DISK_ADVICE = (
    "mount that disk outside the directory, give the services its new path, and register that as a volume. "
    "`encamp volume restore -path` fetches its files from older backups"
)


class Directory(NamedTuple):
    """What a node finds at a path."""

    identity: str
    is_empty: bool
    #: the mount point of a disk that it had inside, and lacks now.
    missing_disk: str = ""


def is_inner_copy(name: str) -> bool:
    return fnmatchcase(name, INNER_COPY_GLOB)


def is_stable(identity: str) -> bool:
    return ":" in identity


def _is_same(expected: str, found: str) -> bool:
    if is_stable(expected) and is_stable(found):
        # the type may change in place, as from ext3 to ext4
        return expected.partition(":")[2] == found.partition(":")[2]
    return expected.partition(":")[0] == found.partition(":")[0]


def examined(volume: DynamicVolume, made: VolumeOutcome, found: Directory) -> VolumeOutcome:
    """The outcome for a volume whose directory exists."""
    if volume.adoption is Adoption.UNLESS_EMPTY and found.is_empty:
        problem = "is empty, but its backups are not"
    elif volume.identity and not volume.adoption and not _is_same(volume.identity, found.identity):
        problem = "is not the directory that had its data"
    elif found.missing_disk:
        problem = f"had a disk at {found.missing_disk}, which is not mounted"
    else:
        return replace(made, identity=found.identity if volume.adoption else "", is_filled=not found.is_empty)
    return VolumeOutcome(
        revision=made.revision,
        error=f"{made.host_path} {problem}; mount its disk, restore a backup, or use it as it is with "
        f"`encamp volume accept {volume.id[:8]}`",
    )
