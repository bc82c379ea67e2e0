"""Checks whether a task of another node could start on this one, before it is stopped there."""

from collections.abc import Callable, Sequence

from daemon.aio.threads import in_thread
from daemon.api.removal import NODE_PREFLIGHT, PreflightRequest, PreflightResponse
from daemon.api.volume_data import ArrivingTask
from daemon.model.errors import Conflict
from daemon.node.drivers.remote import RemoteDriver
from daemon.rpc.dispatch import Call, handles
from plugins.driver import DriverError
from plugins.supervisor.users import find_account

Drivers = Callable[[str], RemoteDriver]


async def require_startable(task: ArrivingTask, drivers: Drivers, digests: Sequence[str] = ()) -> None:
    """Also gets its image. `digests`: those of the image that it runs now. Raises: Conflict."""
    try:
        if task.user:
            await in_thread(find_account, task.user)
        driver = drivers(task.driver)
        if task.pinned_image is None:
            await driver.preflight(task.config, task.namespace, digests)
            return
        without_image = {key: value for key, value in task.config.items() if key != "image"}
        await driver.preflight(without_image, task.namespace, ())
        if not task.is_uploaded:
            await driver.image_store.provide(task.config, task.pinned_image, lambda message: None)
    except DriverError as error:
        raise Conflict(f'job "{task.job_id}" could not start: {error.message}') from None


class PreflightEndpoints:
    """The handler that servers call before a machine is removed."""

    def __init__(self, drivers: Drivers) -> None:
        self._drivers = drivers

    @handles(NODE_PREFLIGHT)
    async def preflight(self, request: PreflightRequest, call: Call) -> PreflightResponse:
        """ClientTasks.Preflight."""
        try:
            for task in request.tasks:
                await require_startable(task, self._drivers)
        except Conflict as error:
            return PreflightResponse(problems=(error.message,))
        return PreflightResponse()
