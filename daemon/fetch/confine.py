"""Gives up all rights that a download does not need. Called once, before the first connection.

Theory: an agent that is root starts this process as root, so that it can load its modules wherever they are installed.
It then becomes another user for good. git needs paths that it may follow from the root directory, and the folder of a
task lies below some that only root may enter; so it gets a view of the file system in which this folder is /tmp.
Source: prctl(2), unshare(2), mount_namespaces(7).
"""

import os
import resource
from contextlib import suppress

from daemon.fetch.order import Order
from plugins import syscalls

_MS_BIND, _MS_REC, _MS_PRIVATE = 4096, 16384, 1 << 18
#: memory that even the largest archives need.
_MEMORY_BYTES = 2 << 30
_FILES_OPEN = 256
#: this process is ended before the agent and before tasks when memory runs out.
_OOM_SCORE = 900


def confine(order: Order) -> None:
    """Raises: OSError when the user cannot be changed."""
    os.umask(0o022)
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write(str(_OOM_SCORE))
    os.nice(5)
    largest = max(order.limits.download_bytes, order.limits.unpacked_bytes)
    for kind, limit in (
        (resource.RLIMIT_CORE, 0),
        (resource.RLIMIT_NOFILE, _FILES_OPEN),
        (resource.RLIMIT_DATA, _MEMORY_BYTES),
        # one block more, so that our own check comes first and says which setting it was
        (resource.RLIMIT_FSIZE, largest + (1 << 20)),
    ):
        _limit(kind, limit)
    if order.uid >= 0:
        if order.is_git:
            _show_folder_as_tmp()
        os.setgroups([])
        os.setresgid(order.gid, order.gid, order.gid)
        os.setresuid(order.uid, order.uid, order.uid)
    syscalls.forbid_new_privileges()
    syscalls.die_with_parent()


def _limit(kind: int, limit: int) -> None:
    _, hard = resource.getrlimit(kind)
    limit = limit if hard == resource.RLIM_INFINITY else min(limit, hard)
    resource.setrlimit(kind, (limit, limit))


def _show_folder_as_tmp() -> None:
    """Mount the current folder over /tmp, for this process alone. A container may forbid it; then git works where the
    path allows it."""
    try:
        os.unshare(os.CLONE_NEWNS)
        syscalls.mount("none", "/", "", _MS_REC | _MS_PRIVATE)
        syscalls.mount(".", "/tmp", "", _MS_BIND)
    except OSError:
        return
    os.chdir("/tmp")
