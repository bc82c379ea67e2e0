"""Keeps the sources of bind mounts in a place where no task can change them.

Theory: the engine resolves the source of a bind mount itself, after the driver has checked it. Meanwhile, a running
task that can write there could replace the source with a link to any directory of the host. So the driver mounts what
it has checked, by its file descriptor, in a directory of its own, and the engine gets this path. The mount stays as
long as the container, because somebody may restart the container.

An engine that does not see the driver's mounts would show empty directories. Then it gets the original path, and also
when the agent may not mount. The functions block, so they run in a thread.
"""

import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from plugins import mounts
from plugins.driver import DriverError
from plugins.folder import Folder
from plugins.private import private_directory

#: processes of an engine that resolve sources.
DOCKER, PODMAN = ("dockerd", "containerd"), ("podman",)


def sees_our_mounts(engine: Sequence[str] = DOCKER) -> bool:
    """True when all engines on this machine are sure to see the driver's mounts. `engine`: names of its processes."""
    ours = os.readlink("/proc/self/ns/mnt")
    our_pids = os.readlink("/proc/self/ns/pid")
    found = set()
    with Folder.at("/proc") as processes:
        for pid in filter(str.isdecimal, processes.names()):
            with suppress(OSError), open(f"/proc/{pid}/comm") as name:
                # a task can give its processes any name
                if name.read().strip() in engine and os.readlink(f"/proc/{pid}/ns/pid") == our_pids:
                    found.add(os.readlink(f"/proc/{pid}/ns/mnt"))
    return found == {ours}


def check_places(task_dir: Path) -> None:
    """Raise DriverError when a task has replaced one of its directories with something else."""
    with Folder.at(task_dir.parent) as folder:
        for parts in (("alloc",), (task_dir.name, "local"), (task_dir.name, "secrets")):
            try:
                folder.reach(parts).close()
            except OSError as error:
                raise DriverError(
                    f"{'/'.join(parts)} of the allocation is not a directory any more: {error.strerror}"
                ) from error


class Pins:
    """All mounts that are held for one engine's containers, by the containers' names."""

    def __init__(self, directory: Path, *, is_local: bool) -> None:
        self._directory = directory
        #: the names of the engine's processes.
        self.engine: Sequence[str] = DOCKER
        self._is_local = is_local

    def hold(self, container: str, root: str, inside: str, make: bool) -> str:
        """Return the engine's path for `inside`, a path below the allocation's directory `root`.

        `make`: create a missing directory, as the engine would. Raises: DriverError; OSError.
        """
        if not inside or not (self._is_local and mounts.can_mount() and sees_our_mounts(self.engine)):
            return f"{root}/{inside}".rstrip("/")
        private_directory(self._directory)
        *parts, last = inside.split("/")
        try:
            with Folder.at(root) as top, top.reach(parts, make=0o755 if make else None) as parent:
                if make:
                    with suppress(FileExistsError):
                        os.mkdir(last, 0o755, dir_fd=parent.fd)
                return self._mount(container, parent, last)
        except FileNotFoundError:
            raise DriverError(f"the source {inside!r} of a mount does not exist in {root}") from None
        except NotADirectoryError:
            raise DriverError(
                f"the source {inside!r} of a mount passes through a symbolic link or a file"
            ) from None

    def _mount(self, container: str, parent: Folder, name: str) -> str:
        with parent.handle(name) as source:
            mode = os.fstat(source).st_mode
            if stat.S_ISLNK(mode):
                raise NotADirectoryError(name)
            with Folder.at(self._directory) as all_, all_.make(container, 0o700) as own:
                spot = str(len(own.names()))
                if stat.S_ISDIR(mode):
                    own.make(spot, 0o700).close()
                else:
                    os.close(own.create(spot, 0o600))
                mounts.bind(source, own, spot)
        return str(self._directory / container / spot)

    def names(self) -> list[str]:
        """Return the containers for which something is held."""
        try:
            with Folder.at(self._directory) as all_:
                return all_.names()
        except FileNotFoundError:
            return []

    def release(self, container: str) -> None:
        """Release the mounts that are held for a container. Idempotent. Raises: OSError."""
        if container in self.names():
            mounts.unmount_below(self._directory / container)
            with Folder.at(self._directory) as all_:
                all_.remove(container)
