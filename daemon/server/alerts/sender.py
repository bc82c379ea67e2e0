"""Runs the helper process that sends one notification. Its order goes through a pipe, because it contains secrets."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from plugins.python_command import python_command

#: an order for daemon/notify.py -> why it has failed, or "".
Send = Callable[[dict[str, Any]], Awaitable[str]]
DEADLINE_S = 30


async def send(order: dict[str, Any]) -> str:
    """See `Send`."""
    pipe, command = asyncio.subprocess.PIPE, python_command("daemon.notify", str(2 * DEADLINE_S))
    try:
        # a traceback could quote the URL
        process = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.DEVNULL
        )
    except OSError as error:
        return f"the helper process cannot be started: {error}"
    try:
        async with asyncio.timeout(DEADLINE_S):
            output, _ = await process.communicate(json.dumps(order).encode())
    except TimeoutError:
        return f"no response within {DEADLINE_S} s"
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.communicate()
    if not process.returncode:
        return ""
    return output.decode(errors="replace")[:300] or f"the helper process ended with code {process.returncode}"
