"""Runs the helper process that sends one notification."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from daemon.aio.helper import run_helper

#: an order for daemon/notify.py -> why it has failed, or "".
Send = Callable[[dict[str, Any]], Awaitable[str]]
DEADLINE_S = 30


async def send(order: dict[str, Any]) -> str:
    """See `Send`."""
    try:
        await run_helper("daemon.notify", order, DEADLINE_S)
    except OSError as error:
        return str(error)
    return ""
