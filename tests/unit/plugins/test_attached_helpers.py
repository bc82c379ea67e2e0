"""A helper that ends with the agent is never left behind."""

import asyncio
import signal

from plugins.helpers.kinds import HTTP
from plugins.helpers.spawn import attached


async def test_a_slow_helper_is_killed_even_if_the_wait_for_it_is_cancelled():
    started = asyncio.Future()

    async def run():
        async with attached(HTTP, (), end_s=60) as process:
            process.send_signal(signal.SIGSTOP)
            started.set_result(process)

    running = asyncio.create_task(run())
    process = await started
    running.cancel()
    await asyncio.wait([running])
    assert process.returncode == -signal.SIGKILL
