"""The task hook that fails a rehearsal whose backup lacks a folder that the job writes.

The driver would create it, and an application starts well on an empty folder.
"""

import os

from daemon.aio.threads import in_thread
from daemon.model.storage.volume import source_of
from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.driver import DriverError


class RestoredFoldersHook(TaskHook):
    async def prestart(self, start: Start) -> None:
        """Raises: DriverError."""
        placed = self.context.placed()
        assert placed.job.rehearsal is not None
        if placed.job.rehearsal.is_upgrade:
            return
        for mount in self.context.task.volume_mounts:
            name = source_of(placed.group.volumes[mount.volume], placed.alloc.index)
            if mount.subpath and not mount.read_only and name in placed.job.rehearsal.volumes:
                path = os.path.join(start.volumes[name].path, mount.subpath)
                if not await in_thread(os.path.lexists, path):
                    raise DriverError(
                        f"the backup has no {mount.subpath}; if that is new, take another backup"
                    )
