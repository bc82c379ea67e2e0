"""Creates, lists, kills and removes the groups of one task, from its layout.

Theory: a forked process inherits the group, so the group contains exactly the processes that the task has started.
Version 2 kills them all with one write (`cgroup.kill`, Linux 5.14). Without it, we freeze the group, signal every
member through a pidfd, and thaw the group. The caller repeats this until no process is left. The kernel may reuse a pid
that we have read from a group. So we open a pidfd first, and signal the process only if it is still in the group.
"""

import errno
import os
import signal

from plugins import syscalls
from plugins.cgroups.detect import SLICE, V2_CONTROLLERS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from plugins.cgroups.layout import Layout


def _read(path: str) -> str:
    with open(path, encoding="ascii") as file:
        return file.read()


def _write(path: str, value: str) -> None:
    # no O_CREAT: it has no meaning in a real hierarchy, and a misspelt name must fail
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, value.encode())
    finally:
        os.close(fd)


def create(layout: Layout) -> list[str]:
    """Create the groups and write the settings. Returns the settings that failed, as messages.

    Raises: OSError when a group cannot be created; then none is left.
    """
    problems: list[str] = []
    try:
        for parent in layout["parents"]:
            _make_parent(parent, layout["version"])
        for path in layout["dirs"]:
            os.makedirs(path, exist_ok=True)
            if layout["version"] == 1 and os.path.exists(path + "/cpuset.mems"):
                _write(path + "/cpuset.mems", _read(os.path.dirname(path) + "/cpuset.mems").strip() or "0")
    except OSError:
        remove(layout)
        remove_parents(layout)
        raise
    for path, value in layout["settings"]:
        try:
            _write(path, value)
        except OSError as error:
            # memory.swap.max is missing if the kernel does not account for swap: then there is nothing to limit
            if not (error.errno == errno.ENOENT and path.endswith("swap.max")):
                problems.append(f"cannot write {value} to {path}: {error.strerror}")
    return problems


def _make_parent(path: str, version: int) -> None:
    if not os.path.isdir(path):
        os.makedirs(path, exist_ok=True)
    if version == 1:
        _fill_cpuset(path)
        return
    for level in (os.path.dirname(path), path):
        try:
            have = _read(level + "/cgroup.controllers").split()
            done = _read(level + "/cgroup.subtree_control").split()
        except OSError:
            continue
        for key in V2_CONTROLLERS:
            if key in have and key not in done:
                try:
                    _write(level + "/cgroup.subtree_control", "+" + key)
                except OSError:
                    # a parent that has processes itself (a container's root) cannot enable controllers for its
                    # children. The group can still find and kill all processes. Only its limits are missing, and
                    # `create` reports that.
                    continue


def _fill_cpuset(path: str) -> None:
    """Give a new group of version 1 the cores of the group above; before that, no process can enter it."""
    if not os.path.exists(path + "/cpuset.cpus") or _read(path + "/cpuset.cpus").strip():
        return
    above = os.path.dirname(path)
    _fill_cpuset(above)
    for name in ("cpuset.cpus", "cpuset.mems"):
        _write(f"{path}/{name}", _read(f"{above}/{name}").strip())


def pids(layout: Layout) -> list[int]:
    """Return the ids of the processes in the groups."""
    found: set[int] = set()
    for path in layout["dirs"]:
        for level, _, _ in os.walk(path):
            try:
                found.update(int(word) for word in _read(level + "/cgroup.procs").split())
            except OSError:
                continue
    found.discard(0)
    return sorted(found)


def is_member(layout: Layout, pid: int) -> bool:
    """Return whether a process is in one of the groups, or below."""
    try:
        lines = _read(f"/proc/{pid}/cgroup").splitlines()
    except OSError:
        return False
    # the path of the mount in the host's tree is unknown here, but the last two names are unique to us
    ours = ["/" + "/".join(path.split("/")[-2:]) + "/" for path in layout["dirs"]]
    return any(our in line.split(":", 2)[-1] + "/" for line in lines for our in ours)


def kill(layout: Layout) -> bool:
    """Send SIGKILL to all members once. Returns True when there were none. Call it until it returns True."""
    if layout["version"] == 2:
        try:
            _write(layout["dirs"][0] + "/cgroup.kill", "1")
            return not pids(layout)
        except OSError:
            pass  # an older kernel, or the group is gone: kill the processes one by one below
    freezer = _freezer(layout)
    _try_write(freezer, "FROZEN" if layout["version"] == 1 else "1")
    try:
        members = pids(layout)
        for pid in members:
            _kill_member(layout, pid)
    finally:
        _try_write(freezer, "THAWED" if layout["version"] == 1 else "0")
    return not members


def _freezer(layout: Layout) -> str:
    if layout["version"] == 2:
        return layout["dirs"][0] + "/cgroup.freeze"
    return next(
        (path + "/freezer.state" for path in layout["dirs"] if os.path.exists(path + "/freezer.state")), ""
    )


def _try_write(path: str, value: str) -> None:
    try:
        if path:
            _write(path, value)
    except OSError:
        pass  # without freezing, killing only takes a few more rounds


def signal_members(layout: Layout, number: int, except_pid: int) -> None:
    """Send a signal to all other members once."""
    for pid in pids(layout):
        if pid != except_pid:
            _kill_member(layout, pid, number)


def _kill_member(layout: Layout, pid: int, number: int = signal.SIGKILL) -> None:
    try:
        fd = syscalls.pidfd_open(pid)
    except OSError:
        return
    try:
        if is_member(layout, pid):
            syscalls.pidfd_send_signal(fd, number)
    except ProcessLookupError:
        pass
    finally:
        os.close(fd)


def memory_peak(layout: Layout) -> int:
    """The highest memory usage so far, in bytes; 0 if the kernel does not record it."""
    name = "memory.max_usage_in_bytes" if layout["version"] == 1 else "memory.peak"
    for path in layout["dirs"]:
        try:
            with open(f"{path}/{name}", encoding="ascii") as file:
                return int(file.read())
        except OSError, ValueError:
            continue
    return 0


def oom_kills(layout: Layout) -> int:
    """Return how many processes of the groups were killed so far because of the memory limit."""
    for path in layout["dirs"]:
        for name in ("memory.events", "memory.oom_control"):
            try:
                text = _read(f"{path}/{name}")
            except OSError:
                continue
            for line in text.splitlines():
                key, _, value = line.partition(" ")
                if key == "oom_kill":
                    return int(value)
    return 0


def remove(layout: Layout) -> bool:
    """Remove the groups, inner ones first. False when a group is still in use."""
    clean = True
    for path in layout["dirs"]:
        for level, _, _ in os.walk(path, topdown=False):
            try:
                os.rmdir(level)
            except FileNotFoundError:
                continue
            except OSError:
                clean = False
    return clean


def remove_parents(layout: Layout) -> None:
    """Remove the parent groups if they are empty.

    Call this only while no task is being started: a runtime that has just created the parent would miss it.
    """
    for parent in layout["parents"]:
        try:
            if os.path.basename(parent) != SLICE:  # it belongs to systemd
                os.rmdir(parent)
        except OSError:
            continue  # it contains other tasks of this node, or is gone already
