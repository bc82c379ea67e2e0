"""The task hook that gets the credentials of `encamp registry login` for a container's image."""

import asyncio

from daemon.model.errors import EncampError
from daemon.model.tasks import EventType
from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start

#: how long a start waits for the servers, and how long if the task has run here, and so probably has its image.
_FIRST_START_S = 15.0
_RESTART_S = 3.0
_RETRY_S = 0.5


class RegistryLoginHook(TaskHook):
    """The credentials last only for one start, and are not saved."""

    async def prestart(self, start: Start) -> None:
        """Without an answer, the task goes on with the image that the node has."""
        context = self.context
        logins = context.deps.registry_logins
        if not logins.exist:
            return
        placed = context.placed()
        limit_s = _RESTART_S if context.deps.has_run(placed, context.name) else _FIRST_START_S
        why = f"no server has responded within {limit_s:g} s"
        try:
            async with asyncio.timeout(limit_s):
                while True:
                    try:
                        start.credentials = await logins.of_task(placed.alloc.id, context.name, limit_s)
                        return
                    except EncampError as error:
                        why = error.message
                    await asyncio.sleep(_RETRY_S)
        except TimeoutError:
            start.lacks_credentials = True
            context.note(
                f"The task starts with the node's image, if it has one, because the registry's login is unknown: {why}",
                EventType.TASK_SETUP,
            )
