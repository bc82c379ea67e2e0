"""Threads that end before the coroutine that waits for them continues."""

import asyncio
from collections.abc import Callable


async def in_thread[**P, T](work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run `work` in a thread, as asyncio.to_thread does. A cancelled caller continues only when the thread is done.

    The caller can then safely close what the thread used, such as a file. For short work only.
    """
    running = asyncio.ensure_future(asyncio.to_thread(work, *args, **kwargs))
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait([running])
        if not running.cancelled():
            running.exception()  # marks the error as retrieved: no caller is left to receive it
        raise
