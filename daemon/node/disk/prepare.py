"""Creates and removes the directories of an allocation and its tasks. Blocking; run in a thread.

Theory: every step can be repeated, because a crash may come between any two lines. Only the agent and the users of the
tasks may enter the root directory of an allocation (see `permissions`). Inside, shared directories are open to all
(0777). `private` belongs to the agent. `secrets` belongs to the task's user. But a task with its own file system (an
image) chooses its user itself, so its `secrets` is open inside the allocation.
"""

import errno
import logging
import os
import pwd
import stat
from contextlib import suppress
from pathlib import Path

import msgspec

from daemon.node.disk import memory, permissions
from daemon.node.disk.layout import SHARED, AllocLayout, kept_folders
from daemon.node.network.programs import NetworkProblem
from plugins import alloc_user, mounts
from plugins.folder import Folder

log = logging.getLogger("encamp.node")

#: size of the secrets tmpfs if the job does not set one.
SECRETS_MB = 1


class TaskDirs(msgspec.Struct, frozen=True, kw_only=True):
    """What is needed to create the directories of a task."""

    name: str
    user: str = ""
    #: the driver gives the task its own file system.
    isolated: bool = False
    secrets_mb: int = SECRETS_MB
    #: the task uses volumes, whose files may come from other allocations.
    has_volumes: bool = False
    has_logs: bool = False


def make_root(alloc_dir: Path, data_dir: Path) -> None:
    """Create the directory of all allocations. Tasks with other users must be able to enter it.

    Other files in the data directory keep their modes. A user who guesses their names can reach them, but cannot list
    them.
    """
    alloc_dir.mkdir(parents=True, exist_ok=True)  # path: set by the operator
    alloc_dir.chmod(0o711)  # path: set by the operator
    for parent in (alloc_dir.parent, *alloc_dir.parent.parents):
        if parent == data_dir or data_dir in parent.parents:
            parent.chmod(stat.S_IMODE(parent.stat().st_mode) | 0o011)  # path: set by the operator


def prepare(layout: AllocLayout, tasks: tuple[TaskDirs, ...]) -> None:
    """Create what is missing. Raises OSError, or LookupError for an unknown user."""
    with Folder.at(layout.root.parent) as allocs, allocs.make(layout.root.name, 0o700) as root:
        on_host = [task for task in tasks if not task.isolated]
        # an open directory was created by an older agent, or opened by a task that needs it open
        if not (permissions.is_open(root) and on_host):
            permissions.admit(root, [_owner(task.user)[0] for task in on_host])
        if any(task.has_volumes for task in tasks):
            alloc_user.share(root)
        with root.make("alloc", 0o777) as shared:
            for name in SHARED:
                shared.make(name, 0o1777 if name == "tmp" else 0o777).close()
        existing = root.names()
        for task in tasks:
            if task.has_logs and task.name not in existing:
                _create_logs(root, task.name)
            with root.make(task.name, 0o755) as folder:
                _prepare_task(folder, task)


def _create_logs(root: Folder, task: str) -> None:
    """They exist even if the task never starts or prints. Airflow would take the error for a missing one as output."""
    with root.reach(("alloc", "logs")) as logs:
        for stream in ("stdout", "stderr"):
            with suppress(FileExistsError):
                os.close(logs.create(f"{task}.{stream}.0"))


def _prepare_task(folder: Folder, task: TaskDirs) -> None:
    uid, gid = _owner(task.user) if not task.isolated else (os.geteuid(), os.getegid())
    folder.make("tmp", 0o1777).close()
    folder.make("private", 0o700).close()
    mode = 0o777 if task.isolated else 0o700
    with folder.make("local", 0o777) as local, folder.make("secrets", mode) as secrets:
        if mounts.can_mount() and mounts.mount_of(secrets) == mounts.mount_of(folder):
            try:
                mounts.mount_tmpfs(
                    secrets, size_mb=task.secrets_mb or SECRETS_MB, mode=mode, uid=uid, gid=gid
                )
            except PermissionError as error:
                log.warning("no tmpfs for secrets (%s); they are on disk, mode %o", error, mode)
        if uid != os.geteuid():
            os.fchown(secrets.fd, uid, gid)
            os.fchown(local.fd, uid, gid)


def _owner(user: str) -> tuple[int, int]:
    if not user or os.geteuid() != 0:
        return os.geteuid(), os.getegid()
    name, _, _group = user.partition(":")
    if name.isdecimal():
        return int(name), int(name)
    try:
        entry = pwd.getpwnam(name)
    except KeyError:
        raise LookupError(f"user {name!r} does not exist on this node") from None
    return entry.pw_uid, entry.pw_gid


def owner(layout: AllocLayout, user: str, uids: list[range], *, is_isolated: bool) -> tuple[int, int]:
    """User and group as which a task runs. `user`: what its job says.

    Raises: OSError, DriverError, or LookupError for an unknown user.
    """
    if user or not is_isolated or os.geteuid() != 0:
        return _owner(user)
    own = alloc_user.own_user(layout.root, uids)
    return (own, own) if own is not None else _owner(alloc_user.SHARED)


def tear_down(layout: AllocLayout) -> None:
    """Unmount everything. The files stay, and only the agent can read them. Raises OSError."""
    memory.forget(layout)
    mounts.unmount_below(layout.root)
    with suppress(FileNotFoundError), Folder.at(layout.root) as root:
        permissions.admit(root, ())


def remove(layout: AllocLayout) -> None:
    """Remove the whole directory. Raises OSError. Nothing outside the directory is ever touched."""
    memory.forget(layout)
    remove_tree(layout.root)


def remove_tree(root: Path) -> None:
    """Like `remove`, for any directory in which tasks could write."""
    if not root.exists():
        return
    if mounts.mounts_below(root):
        mounts.unmount_below(root)
        if left := mounts.mounts_below(root):
            raise OSError(errno.EBUSY, "something is still mounted there; nothing was removed", str(left[0]))
    with Folder.at(root.parent) as parent:
        parent.remove(root.name)


def move_sticky(source: AllocLayout, target: AllocLayout, tasks: tuple[str, ...]) -> None:
    """Move the data of the allocation that this one replaces: alloc/data and each TASK/local.

    When repeated after a crash, it continues where it stopped: what is missing at the source was moved already.
    Raises: OSError.
    """
    if not source.root.exists():
        return
    with Folder.at(source.root) as old, Folder.at(target.root) as new:
        alloc_user.inherit(old, new)
        for place, name in kept_folders(tasks):
            with (
                suppress(FileNotFoundError, NotADirectoryError),
                old.folder(place) as here,
                new.folder(place) as there,
            ):
                _move(here, there, name)


def _move(here: Folder, there: Folder, name: str) -> None:
    if stat.S_ISDIR(here.look(name).st_mode):
        # this replaces a new, empty directory. If it is not empty, the task uses it already, and the rename fails.
        os.rename(name, name, src_dir_fd=here.fd, dst_dir_fd=there.fd)


def explain(error: Exception, layout: AllocLayout) -> str:
    """The error as a message that tells people what to do."""
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return f"No space is left on the disk of {layout.root.parent}: free some, or raise client.disk reservations"
    if isinstance(error, OSError) and error.errno in (errno.EACCES, errno.EPERM, errno.EROFS):
        return f"The agent may not write below {layout.root.parent}: {error}"
    if isinstance(error, NetworkProblem):
        return f"The allocation's network could not be created: {error}"
    return f"The allocation's directory could not be created: {error}"
