"""The task hook for `encrypted_env`.

Theory: the values of an allocation never change, so a restart takes them from the node's memory. After a reboot they
are gone, and any server may send them again, even one without a leader.
"""

import asyncio

from daemon.aio.retry import backoff_s
from daemon.model.errors import EncampError
from daemon.node.runner.hooks.base import HookError, TaskHook
from daemon.node.runner.taskconfig import Start

#: how long a start waits for the values while the node has contact with a leader.
_START_TIMEOUT_S = 60.0
#: how long one request waits. A server without a leader may hold it.
_CALL_S = 3.0
_BACKOFF_MAX_S = 5.0


class EncryptedEnvHook(TaskHook):
    """Adds the values to the task's environment, without interpolation."""

    async def prestart(self, start: Start) -> None:
        """Raises: HookError."""
        names = self.context.task.encrypted_env
        last = self.context.delivered.env
        values = {name: last[name] for name in names} if last.keys() >= set(names) else await self._fetch()
        run = self.context.placed().job.run
        start.run_env = {name: values[name] for name in run.env_names} if run else {}
        start.delivered.env |= {name: value for name, value in values.items() if name not in start.run_env}
        start.delivered.first += values.values()

    async def _fetch(self) -> dict[str, str]:
        context = self.context
        deps = context.deps
        clock = asyncio.get_running_loop()
        deadline_s = clock.time() + _START_TIMEOUT_S
        tries = 0
        while True:
            tries += 1
            try:
                return await deps.watcher.encrypted_env(
                    context.placed().alloc.id, context.name, allow_stale=tries % 2 == 0, timeout_s=_CALL_S
                )
            except EncampError as error:
                # while no leader responds, keep waiting: a failed start would use up one of the task's restarts
                if deps.is_cut_off():
                    deadline_s = clock.time() + _START_TIMEOUT_S
                elif clock.time() >= deadline_s:
                    raise HookError(f"no server has sent its encrypted values: {error.message}") from None
            if tries == 2:
                context.note_missing_input(
                    "Missing: the encrypted values of its environment, from the servers"
                )
            await asyncio.sleep(backoff_s(tries, first_s=0.1, max_s=_BACKOFF_MAX_S, random_=deps.random_))
