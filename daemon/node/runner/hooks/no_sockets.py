"""The task hook that keeps the copy of a rehearsal from the node's sockets. They work on a read-only mount, too."""

import os
import stat
from collections.abc import Iterator

from daemon.aio.threads import in_thread
from daemon.model.storage.config_mounts import config_mounts
from daemon.model.storage.volume import source_of
from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.driver import DriverError


class NoSocketsHook(TaskHook):
    """Searches all that the task mounts and that was not made for the copy."""

    async def prestart(self, start: Start) -> None:
        """Raises: DriverError, OSError."""
        for path in self._shared_paths(start):
            if channel := await in_thread(first_channel, path):
                raise DriverError(f"the copy cannot be isolated: {channel} is a socket, a pipe or a device")

    def _shared_paths(self, start: Start) -> Iterator[str]:
        placed = self.context.placed()
        assert placed.job.rehearsal is not None
        yield from (mount.host_path for mount in config_mounts(self.context.task) if mount.host_path)
        volumes = start.volumes | self.context.deps.view().host_volumes
        for mount in self.context.task.volume_mounts:
            name = source_of(placed.group.volumes[mount.volume], placed.alloc.index)
            if name in volumes and name not in placed.job.rehearsal.volumes:
                yield os.path.join(volumes[name].path, mount.subpath) if mount.subpath else volumes[name].path


def first_channel(root: str) -> str:
    """An entry at or below a path that is neither a file, a folder nor a link; "": there is none. Raises: OSError."""
    pending = [os.path.realpath(root)]
    while pending:
        path = pending.pop()
        try:
            mode = os.lstat(path).st_mode  # path: only types are read
            if stat.S_ISDIR(mode):
                with os.scandir(path) as entries:  # path: only types are read
                    for entry in entries:
                        if not entry.is_file(follow_symlinks=False):  # path: only types are read
                            pending.append(entry.path)
            elif not (stat.S_ISREG(mode) or stat.S_ISLNK(mode)):
                return path
        except FileNotFoundError:
            continue  # production may be writing there
    return ""
