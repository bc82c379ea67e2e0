"""The task hook for `dispatch_payload`."""

import asyncio

from daemon.model.runs.payload import unpack_payload
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start
from plugins.driver import DriverError
from plugins.folder import Folder


class PayloadHook(TaskHook):
    """Writes the payload of a dispatched job into the task's local directory."""

    async def prestart(self, start: Start) -> None:
        """Write the file again for each attempt."""
        context = self.context
        block = context.task.dispatch_payload
        assert block is not None
        file = context.interpolator(start.capabilities, start.delivered).text(block.file)
        payload = unpack_payload(context.placed().job.payload)
        await asyncio.to_thread(write_payload, context.layout, context.name, file, payload)
        start.wrote_files = True


def write_payload(layout: AllocLayout, task: str, name: str, payload: bytes) -> None:
    """Write `payload` to the file `name` below the task's local directory, without following links. Blocking.

    Raises: DriverError for a name that leads out of the directory; OSError.
    """
    parts = [part for part in name.split("/") if part not in ("", ".")]
    if not parts or ".." in parts:
        raise DriverError(f"dispatch_payload file {name!r} is not inside the task's local directory")
    with Folder.at(layout.root) as root, root.reach((task, "local")) as local:
        with local.reach(parts[:-1], make=0o755) as parent:
            parent.write(parts[-1], payload)
