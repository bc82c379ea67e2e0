"""Waits that asyncio lacks: for a file descriptor, and for the certain end of a child process."""

import asyncio
import os
import signal
from contextlib import suppress


async def until_ready(fd: int, *, to_write: bool = False) -> None:
    """Wait until a file descriptor is readable, or writable."""
    loop = asyncio.get_running_loop()
    add, remove = (loop.add_writer, loop.remove_writer) if to_write else (loop.add_reader, loop.remove_reader)
    woken: asyncio.Future[None] = loop.create_future()
    add(fd, lambda: None if woken.done() else woken.set_result(None))
    try:
        await woken
    finally:
        remove(fd)


async def kill_and_wait(process: asyncio.subprocess.Process, *, with_group: bool = False) -> None:
    """End a child, unless it has ended. `with_group`: also the process group that it leads."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            if with_group:
                os.killpg(process.pid, signal.SIGKILL)
            else:
                process.kill()
    await process.wait()
