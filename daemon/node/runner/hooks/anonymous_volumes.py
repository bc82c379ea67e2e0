"""The task hook of `keep_anonymous_volumes`.

Theory: only the driver knows whether an image declares a volume. It gets the path of a directory, and creates it if it
needs it. The node then registers that directory as a dynamic volume, so a group without such data is bound to no node.
"""

from daemon.model.storage.volume import anonymous_name
from daemon.node.runner.hooks.base import Running, TaskHook
from daemon.node.runner.taskconfig import Start


class AnonymousVolumeHook(TaskHook):
    """Every container has it, because an update in place can set the key."""

    async def prestart(self, start: Start) -> None:
        """Choose the directory for anonymous volumes. Raises: DriverError, OSError."""
        placed = self.context.placed()
        volumes = self.context.deps.volumes
        if placed.group.keep_anonymous_volumes:
            name = anonymous_name(placed.job.id, placed.group.name)
            known = (await volumes.of(placed.alloc, placed.group)).get(name)
            start.anonymous_volumes_dir = known.path if known else await volumes.anonymous_path(placed.alloc)
        elif placed.job.run is not None and placed.job.run.anonymous_volume:
            name = placed.job.run.anonymous_volume
            start.anonymous_volumes_dir = start.volumes[name].path
            start.only_reads_anonymous_volumes = placed.group.volumes[name].read_only

    async def poststart(self, running: Running) -> None:
        """Register the directory, if the driver has created it."""
        placed = self.context.placed()
        if placed.group.keep_anonymous_volumes:
            self.context.deps.volumes.add_anonymous(placed.alloc)
