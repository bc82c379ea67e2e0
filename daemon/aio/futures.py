"""Fails a future whose reader may be gone."""

from __future__ import annotations

import asyncio
from typing import Any


def fail(future: asyncio.Future[Any], error: BaseException) -> None:
    """Set the error, unless the future is done.

    A reader that is cancelled or times out in the same iteration of the loop never retrieves it, and asyncio would log
    that.
    """
    if not future.done():
        future.set_exception(error)
        future.exception()
