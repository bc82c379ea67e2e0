"""The task hook for `secret` blocks."""

from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.templates.render import RESTART_PATIENCE_S, NoData, Renderer
from plugins.driver import Capabilities


class SecretHook(TaskHook):
    """Reads the variables that the task's configuration refers to as `${secret.NAME.KEY}`."""

    async def prestart(self, start: Start) -> None:
        """Wait until all of them exist. A restart uses the last values instead."""
        context = self.context
        renderer = context.shared(Renderer)
        patience_s = RESTART_PATIENCE_S if context.knows_last_start else None
        try:
            start.delivered.secrets |= await renderer.secrets(start, patience_s)
        except NoData as error:
            context.note(f"The task starts with its previous secrets. {error}")
            start.delivered.secrets |= context.delivered.secrets
            start.delivered.inherit_values(context.delivered)
        start.delivered.first += renderer.values()

    async def obstacle(self, capabilities: Capabilities) -> str:
        """Why the task's secrets could not be read in a new allocation, or "" if they could."""
        return await self.context.shared(Renderer).obstacle(capabilities)

    async def stop(self) -> None:
        self.context.shared(Renderer).close()
