"""The namespaces and cgroups that contain a whole run.

Theory: the run is the first process of a PID namespace, with mounts and a network of its own, and keeps its files in
memory. So it has no route to anywhere, and however it ends, the kernel removes its processes, links, mounts and disks.
Only empty cgroups remain, which the parent process removes, or else the next run.
"""

import multiprocessing
import os
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from plugins import syscalls
from tests.chaos.programs import run, wait_until

#: all files of a run.
WORK = Path("/run/chaos")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_PREFIX = "encamp-chaos-"
#: ten times the default, so that other programs on this computer cause no outage.
_CPU_WEIGHTS = {"cpu.shares": "10240", "cpu.weight": "1000"}


@dataclass(frozen=True)
class Cgroup:
    """A directory in each hierarchy."""

    directories: tuple[Path, ...]

    def create(self, name: str) -> Cgroup:
        for parent in self.directories:
            (parent / name).mkdir()
            if (parent / "cgroup.controllers").exists():
                for controller in (parent / "cgroup.controllers").read_text().split():
                    if controller in ("cpu", "cpuset", "io", "memory", "pids"):
                        (parent / "cgroup.subtree_control").write_text(f"+{controller}")
            elif (parent / "cpuset.cpus").exists():
                for file in ("cpuset.cpus", "cpuset.mems"):
                    (parent / name / file).write_text((parent / file).read_text())
        return Cgroup(tuple(parent / name for parent in self.directories))

    def write(self, file: str, value: str) -> None:
        for directory in self.directories:
            if (directory / file).exists():
                (directory / file).write_text(value)

    def cpu_s(self) -> float:
        """The CPU time of its processes, including those that have ended."""
        for directory in self.directories:
            if (directory / "cpuacct.usage").exists():
                return int((directory / "cpuacct.usage").read_text()) / 1e9
        [unified] = self.directories
        counters = dict(line.split() for line in (unified / "cpu.stat").read_text().splitlines())
        return int(counters["usage_usec"]) / 1e6

    def remove(self) -> None:
        """Waits for the processes that are still exiting."""
        wait_until(self._remove_empty, 30)

    def _remove_empty(self) -> bool:
        for top in self.directories:
            for directory, _, _ in os.walk(top, topdown=False):
                with suppress(OSError):
                    os.rmdir(directory)
        return not any(top.exists() for top in self.directories)


def _parent_cgroup() -> Cgroup:
    """Our own cgroup in version 1. In version 2 it is the root, because a cgroup with processes cannot delegate."""
    memberships = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    directories = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, mount_point, kind, options, *_ = line.split()
        if not mount_point.startswith("/sys/fs/cgroup"):
            continue
        if kind == "cgroup2":
            directories.append(Path(mount_point))
        for _, controllers, path in memberships:
            if kind == "cgroup" and controllers.split(",")[0] in options.split(","):
                directories.append(Path(mount_point + path))
    return Cgroup(tuple(directories))


def _remove_abandoned(parent: Cgroup) -> None:
    for directory in parent.directories:
        for group in directory.glob(f"{_PREFIX}*"):
            if not Path("/proc", group.name.removeprefix(_PREFIX)).exists():
                Cgroup((group,)).remove()


def sandboxed(main: Callable[[Cgroup], int]) -> int:
    """Call `main` in the sandbox, and return its exit status. This process can start no other afterwards."""
    parent = _parent_cgroup()
    _remove_abandoned(parent)
    cgroup = parent.create(f"{_PREFIX}{os.getpid()}")
    for file, weight in _CPU_WEIGHTS.items():
        cgroup.write(file, weight)
    child = multiprocessing.get_context("fork").Process(target=_enter, args=(main, cgroup))

    def interrupt(*_: object) -> None:
        """`main` has five seconds to handle SIGTERM."""
        child.terminate()
        signal.alarm(5)

    try:
        os.unshare(os.CLONE_NEWPID)
        child.start()
        signal.signal(signal.SIGALRM, lambda *_: child.kill())
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, interrupt)
        child.join()
    finally:
        cgroup.remove()
    assert child.exitcode is not None
    return child.exitcode if child.exitcode >= 0 else 130


def _enter(main: Callable[[Cgroup], int], cgroup: Cgroup) -> None:
    syscalls.die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    cgroup.create("clients").write("cgroup.procs", "0")
    # proxies, tokens and contexts of the caller must not reach the cluster
    os.environ.clear()
    os.environ.update(PATH=PATH, HOME="/root", LANG="C.UTF-8")
    os.umask(0o022)
    os.unshare(os.CLONE_NEWNS | os.CLONE_NEWNET)
    run("mount", "--make-rprivate", "/")
    run("mount", "-t", "proc", "proc", "/proc")
    run("mount", "-t", "tmpfs", "-o", "mode=755,size=80%", "tmpfs", "/run")
    WORK.mkdir()
    os.chdir(WORK)
    sys.exit(main(cgroup))
