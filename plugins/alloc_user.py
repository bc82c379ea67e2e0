"""The user of an allocation: isolated tasks run as this user if their job names none.

Theory: the group of the allocation's directory records the user: its id is the user's id. No task can change the group.
A restarted agent finds it again. It disappears with the directory, and then the id is free again. If a directory has no
such group and other users may enter it, it comes from an older agent, whose tasks all ran as `nobody`. These tasks
continue to do so. An allocation also runs as `nobody` if it shares files with others, in host volumes or with such a
predecessor.

Blocking; run in a thread.
"""

import fcntl
import os
import pwd
import zlib
from contextlib import suppress
from pathlib import Path

from plugins.common import DriverError
from plugins.folder import Folder
from plugins.older_agents import is_open_to_all

SHARED = "nobody"
#: the ids of such users, unless the agent's configuration names others.
DYNAMIC_UIDS = "80000-89999"


def recorded(root: Folder) -> int | None:
    """The id of the allocation's own user; 0: it has the shared user; None: it has needed neither yet."""
    group = os.fstat(root.fd).st_gid
    if group == os.getegid():
        return None
    with suppress(KeyError):
        if group == pwd.getpwnam(SHARED).pw_gid:
            return 0
    return group


def share(root: Folder) -> None:
    """Let the allocation's tasks run as the shared user, unless the allocation has its own user. Raises: OSError."""
    if os.fstat(root.fd).st_gid == os.getegid():
        with suppress(KeyError, PermissionError):
            os.fchown(root.fd, -1, pwd.getpwnam(SHARED).pw_gid)


def inherit(old: Folder, new: Folder) -> None:
    """Give a replacement the user of the ended allocation whose files it takes over. Raises: OSError."""
    group = os.fstat(old.fd).st_gid
    if group != os.getegid():
        with suppress(PermissionError):
            os.fchown(new.fd, -1, group)


def own_user(root: Path, uids: list[range]) -> int | None:
    """Return the id of the allocation's own user; choose one from `uids` if it has none yet. None: it uses the shared
    user.

    Raises: DriverError when all ids are taken; OSError.
    """
    with Folder.at(root.parent) as allocs, allocs.folder(root.name) as folder:
        # one thread or process at a time; the lock ends with the file descriptor
        fcntl.flock(allocs.fd, fcntl.LOCK_EX)
        if (known := recorded(folder)) is not None:
            return known or None
        if is_open_to_all(os.fstat(folder.fd).st_mode) or not uids:
            return None
        found = _free(allocs, root.name, uids)
        try:
            os.fchown(folder.fd, -1, found)
        except PermissionError:
            return None  # some file systems do not support groups, so the user cannot be recorded
        return found


def _free(allocs: Folder, name: str, uids: list[range]) -> int:
    taken = _numbers(allocs, "st_gid")
    # another agent on this machine may use the same range of ids
    with Folder.at("/proc") as processes:
        taken |= _numbers(processes, "st_uid")
    every = [uid for part in uids for uid in part]
    first = zlib.crc32(name.encode()) % len(every)
    for uid in every[first:] + every[:first]:
        if uid not in taken and not _has_name(uid):
            return uid
    raise DriverError(
        f"all {len(every)} user ids for allocations are in use on this node; the operator can add more "
        'with dynamic_uids in the agent\'s plugin "exec" block',
        recoverable=True,
    )


def _numbers(folder: Folder, what: str) -> set[int]:
    found = set()
    for name in folder.names():
        with suppress(FileNotFoundError, ProcessLookupError):
            found.add(int(getattr(folder.look(name), what)))
    return found


def _has_name(uid: int) -> bool:
    try:
        pwd.getpwuid(uid)
    except KeyError:
        return False
    return True
