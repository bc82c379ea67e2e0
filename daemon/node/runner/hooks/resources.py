"""Task hooks that obtain the devices and dynamic host volumes which the scheduler has allocated."""

from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start


class DeviceHook(TaskHook):
    """Reserves the task's devices with their plugins."""

    async def prestart(self, start: Start) -> None:
        """Add the reservation to the start. Raises: DriverError."""
        start.devices = await self.context.deps.devices.reserve(self.context.resources.devices)


class VolumeHook(TaskHook):
    """Waits until the group's dynamic host volumes have been created."""

    async def prestart(self, start: Start) -> None:
        """Add the volumes to the start. Raises: DriverError."""
        placed = self.context.placed()
        start.volumes |= await self.context.deps.volumes.of(placed.alloc, placed.group)
