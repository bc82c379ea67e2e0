"""The task hook for `encrypted_env`.

Theory: the values of an allocation never change, so a restart takes them from the node's memory. After a reboot they
are gone, and any server may send them again, even one without a leader.
"""

from daemon.model.releases.recipes import WORD_BREAK, formulas
from daemon.node.runner.hooks.base import TaskHook
from daemon.node.runner.hooks.fetching import fetch_values
from daemon.node.runner.taskconfig import Start


class EncryptedEnvHook(TaskHook):
    """Adds the values to the task's environment, without interpolation."""

    async def prestart(self, start: Start) -> None:
        """Raises: HookError."""
        names = formulas(self.context.task).keys()
        last = self.context.delivered.env
        if last.keys() >= names:
            values = {name: last[name] for name in names}
        else:
            values = (await fetch_values(self.context, "the encrypted values of its environment")).values
        run = self.context.placed().job.run
        start.run_env = {name: values[name] for name in run.env_names} if run else {}
        start.delivered.env |= {name: value for name, value in values.items() if name not in start.run_env}
        start.delivered.first += (word for value in values.values() for word in value.split(WORD_BREAK))
