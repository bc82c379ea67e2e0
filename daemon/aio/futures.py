"""Helpers for futures."""

import asyncio
from collections.abc import Awaitable, Coroutine, Iterable
from typing import Any

from daemon.aio.scope import Scope


def fail(future: asyncio.Future[Any], error: BaseException) -> None:
    """Set the error, unless the future is done.

    A reader that is cancelled or times out in the same iteration of the loop never retrieves it, and asyncio would log
    that.
    """
    if not future.done():
        future.set_exception(error)
        future.exception()


async def first(*waits: Awaitable[Any]) -> Any:
    """The result of the first that ends; the others are cancelled."""
    tasks = [asyncio.ensure_future(each) for each in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def all_or_cancel(work: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run all of it. The first error cancels the rest, and is raised as it is when that has ended."""
    async with Scope("parts", on_failure=lambda name, error: None) as scope:
        tasks = [scope.spawn(each, "part") for each in work]
        if tasks:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        for task in tasks:
            if task.done():
                task.result()
