"""Gives this process the files and the rights of a task, for good. Linux only.

Theory: after `chroot` to the root of the task's first process, the kernel applies the task's mounts, and after the
change of user its permissions. What the kernel would still allow this process, but not the task, is closed here: the
links of /proc are read as text and never followed, the kernel's file systems are refused, and no device is opened.
Nothing is imported afterwards, because the code would be the task's.

Source: chroot(2), capabilities(7), user_namespaces(7), proc(5).
"""

import errno
import os
import stat
import sys
from pathlib import Path

from daemon.copying import accounts
from daemon.copying.records import CopyError
from daemon.copying.side import Side, closing_fd
from plugins import syscalls
from plugins.common import TaskView
from plugins.supervisor.kernel import read_stat

_HANDLE = os.O_PATH | os.O_NOFOLLOW
#: CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH and CAP_FOWNER.
_FILE_CAPABILITIES = 0b1111
_OF_THE_KERNEL = {
    *("proc", "sysfs", "cgroup", "cgroup2", "devpts", "debugfs", "tracefs"),
    *("securityfs", "selinuxfs", "configfs", "efivarfs", "bpf", "binfmt_misc"),
}


class TaskSide(Side):
    """The end of a copy that is in a task."""

    def __init__(self, kernel_devices: set[int]) -> None:
        self._kernel_devices = kernel_devices
        self._own_fds = os.open("/proc/self/fd", os.O_RDONLY | os.O_DIRECTORY)

    def open_folder(self, path: bytes) -> int:
        folder = os.open("/", _HANDLE)
        for name in filter(None, path.split(b"/")):
            with closing_fd(folder):
                folder = os.open(name, _HANDLE | os.O_DIRECTORY, dir_fd=folder)
        return folder

    def open_file(self, folder: int, name: bytes) -> int:
        with closing_fd(os.open(name, _HANDLE, dir_fd=folder)) as handle:
            facts = os.fstat(handle)
            if not stat.S_ISREG(facts.st_mode) or self.is_off_limits(facts):
                raise OSError(errno.EINVAL, "it is not a regular file")
            return os.open(str(handle), os.O_RDONLY | os.O_NONBLOCK, dir_fd=self._own_fds)

    def is_off_limits(self, facts: os.stat_result) -> bool:
        return facts.st_dev in self._kernel_devices

    def text_of(self, path: bytes) -> str:
        """The beginning of a file; "" if it cannot be read."""
        try:
            parent, name = os.path.split(os.path.realpath(path))
            with (
                closing_fd(self.open_folder(parent)) as folder,
                open(self.open_file(folder, name), "rb") as file,
            ):
                return file.read(accounts.FILE_BYTES_MAX).decode(errors="replace")
        except OSError:
            return ""


def enter(view: TaskView) -> TaskSide:
    """Raises: CopyError, OSError."""
    os.umask(0o022)
    if view.has_own_root:
        side, status = _enter_root(view)
    else:
        side, status = TaskSide(_kernel_devices(Path("/proc/self"))), _status(Path("/proc/self"))
    os.chdir(view.work_dir)
    if view.has_own_root or view.user:
        passwd, groups = side.text_of(b"/etc/passwd"), side.text_of(b"/etc/group")
        identity = accounts.resolve(view.user, view.groups, passwd, groups)
        capabilities = int(status["CapBnd" if identity.uid == 0 else "CapAmb"], 16)
        syscalls.become_user(*identity, capabilities & _FILE_CAPABILITIES)
    return side


def _enter_root(view: TaskView) -> tuple[TaskSide, dict[str, str]]:
    process = Path(f"/proc/{view.pid}")
    root = os.open(process / "root", os.O_PATH | os.O_DIRECTORY)
    users = os.open(process / "ns/user", os.O_RDONLY)
    side, status = TaskSide(_kernel_devices(process)), _status(process)
    # only now is it certain that all of these belong to the task, and not to a later process with its pid
    now = read_stat(view.pid)
    if now is None or now.start != view.start:
        raise CopyError("the task has ended")
    if os.path.samestat(os.fstat(root), os.stat("/")):
        raise CopyError("the task's first process does not have the task's files")
    with closing_fd(root), closing_fd(users):
        if not os.path.samestat(os.fstat(users), os.stat("/proc/self/ns/user")):
            os.setns(users, os.CLONE_NEWUSER)
        sys.meta_path.clear()
        os.fchdir(root)
        os.chroot(".")
    return side, status


def _status(process: Path) -> dict[str, str]:
    lines = (process / "status").read_text(errors="replace").split("\n")
    return {key: value.strip() for key, _, value in (line.partition(":") for line in lines)}


def _kernel_devices(process: Path) -> set[int]:
    """The `st_dev` of the kernel's file systems among the mounts of a process."""
    devices = set()
    for line in filter(None, (process / "mountinfo").read_text(errors="replace").split("\n")):
        fields = line.split(" ")
        if fields[fields.index("-") + 1] in _OF_THE_KERNEL:
            major, minor = fields[2].split(":")
            devices.add(os.makedev(int(major), int(minor)))
    return devices
