"""Files in memory: for data with secrets, which must never lie on a disk.

Theory: such a file belongs to a directory of the agent, and its name is made of that directory's device and inode. So
it is found again after a restart, and the copy of a data directory never uses the files of the original. A reboot
removes them all, and with them ends every process that needed them. Where no memory can be written to, the file lies in
the directory itself. The supervisor uses this too, therefore it imports little.
"""

import functools
import os
import stat

#: systems of files in memory, the preferred one first; only root may write to /run.
_PLACES = ("/run", "/dev/shm")
_KINDS = ("tmpfs", "ramfs")


def memory_path(directory: str, name: str) -> str:
    """The path of the file in memory that belongs to a directory. Raises OSError when there is no such directory."""
    found = os.stat(directory)
    for place in places():
        own = os.path.join(place, f"encamp-{os.geteuid()}")
        if _is_private(own):
            return os.path.join(own, f"{found.st_dev:x}-{found.st_ino:x}-{name}")
    return os.path.join(directory, name)


def remove(directory: str, name: str) -> None:
    """Remove the file, if it is there. Raises OSError."""
    try:
        os.unlink(memory_path(directory, name))
    except FileNotFoundError:
        pass


def _is_private(path: str) -> bool:
    """Whether a directory, made if it is missing, can be entered by nobody else. Somebody may have made it first."""
    try:
        try:
            os.mkdir(path, 0o700)
        except FileExistsError:
            pass
        found = os.lstat(path)
    except OSError:
        return False
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and not found.st_mode & 0o077


@functools.cache
def places() -> list[str]:
    """The candidate directories that are in memory."""
    devices = set()
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as lines:
        for line in lines:
            before, _, after = line.partition(" - ")
            if after.split(" ", 1)[0] in _KINDS:
                devices.add(before.split(" ")[2])
    found = []
    for place in _PLACES:
        try:
            device = os.stat(place).st_dev
        except OSError:
            continue
        if f"{os.major(device)}:{os.minor(device)}" in devices:
            found.append(place)
    return found
