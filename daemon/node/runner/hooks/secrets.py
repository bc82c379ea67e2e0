"""The task hook for `secret` blocks."""

from __future__ import annotations

from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.node.templates.render import Renderer


class SecretHook(TaskHook):
    """Reads the variables that the task's configuration refers to as `${secret.NAME.KEY}`."""

    async def prestart(self, start: Start) -> None:
        """Wait until all of them exist."""
        renderer = self.context.shared(Renderer)
        start.delivered.secrets |= await renderer.secrets(start)
        start.delivered.first += renderer.values()

    async def stop(self) -> None:
        self.context.shared(Renderer).close()
