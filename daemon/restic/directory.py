"""A directory as a backup target: on which storage it is. All functions block.

Theory: a path says nothing about the storage behind it. Machines may each have a folder of that name, and a share that
is not mounted leaves an empty one. So the leader puts a file with a random name into the directory, and only a machine
that sees this marker writes there.
"""

import os
import secrets
from pathlib import Path, PurePath
from typing import NamedTuple

from daemon.model.errors import Conflict

_MARKER_TEXT = "encamp writes backups here only while it sees this file.\n"


class _Mount(NamedTuple):
    """The first fields of a line of mountinfo. Source: proc_pid_mountinfo(5)."""

    id: str
    parent_id: str
    device: str
    root: str
    point: str

    def only_repeats(self, parent: _Mount) -> bool:
        """Whether it shows what is at its place anyway, as the mounts of systemd's ReadWritePaths do."""
        covered = PurePath(parent.root, os.path.relpath(self.point, parent.point))
        return self.device == parent.device and PurePath(self.root) == covered


def mark(directory: str, marker: str) -> str:
    """The path of the directory's marker: this one if it exists, or else a new one. Raises: Conflict."""
    if os.path.exists(marker):
        return marker
    path = Path(directory, f"encamp-marker-{secrets.token_hex(8)}")
    try:
        with path.open("x") as file:
            file.write(_MARKER_TEXT)
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        raise Conflict(f"cannot create a file in {directory}: {error.strerror}") from None
    return str(path)


def dies_with_machine(directory: str, data_dir: Path) -> bool:
    """Whether it is on the mount of the root file system, or on that of the agent's data. Not if it is missing."""
    if not os.path.isdir(directory):
        return False
    lines = Path("/proc/self/mountinfo").read_text(errors="replace").splitlines()
    mounts = {mount.id: mount for mount in (_Mount(*line.split()[:5]) for line in lines)}
    return _mount_id(directory, mounts) in {_mount_id(path, mounts) for path in ("/", str(data_dir))}


def _mount_id(path: str, mounts: dict[str, _Mount]) -> str:
    descriptor = os.open(path, os.O_PATH)
    try:
        mount_id = Path(f"/proc/self/fdinfo/{descriptor}").read_text().partition("mnt_id:")[2].split()[0]
    finally:
        os.close(descriptor)
    while (mount := mounts.get(mount_id)) and (parent := mounts.get(mount.parent_id)):
        if parent is mount or not mount.only_repeats(parent):
            break
        mount_id = parent.id
    return mount_id
