"""The task hook that gets an uploaded image."""

from daemon.model.tasks import EventType
from daemon.node.pins.fetching import load_upload
from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start


class UploadedImageHook(TaskHook):
    """It needs the servers only if the engine lacks the image."""

    async def prestart(self, start: Start) -> None:
        context = self.context
        placed, task = context.placed(), context.task
        assert task.image_pin is not None
        store = context.deps.drivers.get(task.driver).image_store
        try:
            await load_upload(
                store,
                context.deps.uploads,
                placed.alloc,
                task.config,
                placed.job.image_owner,
                task.image_pin,
                lambda message: context.note(message, EventType.DRIVER),
            )
        except TimeoutError as error:
            raise HookError(f"the image {task.image_pin.image} was not loaded: {error}") from None
