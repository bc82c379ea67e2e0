"""Tells without the engine whether a container still runs.

Theory: an engine that is silent says nothing about its containers. They keep running with `live-restore`, beside an
engine that hangs, and under Podman. But the kernel knows. A container has ended when its first process is gone and its
cgroup is empty. The cgroup also covers a container that somebody has restarted, which has another first process.
"""

import os
from contextlib import suppress
from pathlib import Path

import msgspec

from plugins.cgroups.freezer import with_freezer
from plugins.supervisor.kernel import read_stat

_CGROUPS = "/sys/fs/cgroup"
#: with cgroup v1 beside it, the hierarchy of v2 is mounted in this folder.
_HYBRID = "unified"
_ZOMBIE = "Z"


class Process(msgspec.Struct, frozen=True, kw_only=True):
    """The first process of a container. `start`: in clock ticks since the boot; `cgroup`: the container's folder."""

    pid: int
    start: int
    cgroup: str

    def has_ended(self) -> bool:
        """Whether it is certain that nothing runs in the container."""
        stat = read_stat(self.pid)
        if stat is not None and stat.start == self.start and stat.state != _ZOMBIE:
            return False
        try:
            return not _members(self.cgroup)
        except OSError:
            return False


def process_of(container_id: str, pid: int) -> Process | None:
    """The process that the engine has named. None: it has ended, or is not visible here.

    The pid may be one of another machine or namespace. It counts only in a cgroup that is named after the container.
    """
    stat = read_stat(pid)
    if stat is None:
        return None
    with suppress(OSError):
        for cgroup in _cgroups_named(container_id, pid):
            if pid in _members(cgroup):
                return Process(pid=pid, start=stat.start, cgroup=cgroup)
    return None


def freezer_of(container_id: str, pid: int) -> str:
    """The container's cgroup that the agent can freeze, or ""."""
    try:
        return with_freezer(each for each in _cgroups_named(container_id, pid) if pid in _members(each))
    except OSError:
        return ""


def _cgroups_named(container_id: str, pid: int) -> list[str]:
    """The folders of a process's cgroups, or of their ancestors, that have the id in their name. Raises: OSError."""
    folders = []
    for line in os.fsdecode(Path(f"/proc/{pid}/cgroup").read_bytes()).splitlines():
        _, controllers, path = line.split(":", 2)
        above, id_in_path, below = path.partition(container_id)
        if not id_in_path:
            continue
        group = above + container_id + below.partition("/")[0]
        hierarchies = [controllers.removeprefix("name=")] if controllers else ["", _HYBRID]
        folders += [os.path.normpath(f"{_CGROUPS}/{hierarchy}/{group}") for hierarchy in hierarchies]
    return folders


def _members(cgroup: str) -> set[int]:
    """The processes in a cgroup and below it; none if it does not exist. Raises: OSError."""
    try:
        pids = {int(pid) for pid in Path(cgroup, "cgroup.procs").read_text().split()}
        children = [child for child in Path(cgroup).iterdir() if child.is_dir()]
    except FileNotFoundError:
        return set()
    return pids.union(*(_members(str(child)) for child in children))
