"""How a task's start waits for its encrypted values. Any server may send them, even one without a leader."""

import asyncio

from daemon.aio.retry import backoff_s
from daemon.api.templates import EncryptedEnvResponse
from daemon.model.errors import EncampError
from daemon.node.runner.hooks.base import HookError, TaskContext

#: how long a start waits for the values while the node has contact with a leader.
_START_TIMEOUT_S = 60.0
#: how long one request waits. A server without a leader may hold it.
_CALL_S = 3.0
_BACKOFF_MAX_S = 5.0


async def fetch_values(context: TaskContext, what: str) -> EncryptedEnvResponse:
    """`what`: the part that the caller needs, for an event. Raises: HookError."""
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
            context.note_missing_input(f"Missing: {what}, from the servers")
        await asyncio.sleep(backoff_s(tries, first_s=0.1, max_s=_BACKOFF_MAX_S, random_=deps.random_))
