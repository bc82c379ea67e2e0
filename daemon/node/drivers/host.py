"""A thread with its own event loop, on which the built-in drivers run.

Theory: a driver that blocks its loop must not delay heartbeats, so drivers never run on the agent's loop. `call` runs a
coroutine on the drivers' loop and returns its result. Cancelling the call cancels the coroutine.

Not here: external drivers in their own processes.
"""

import asyncio
import logging
import threading
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any

from daemon.model.errors import Unavailable

log = logging.getLogger("encamp.node")

_STOP_S = 10.0
#: how long the caller waits for a cancelled driver call to clean up.
_CANCEL_S = 20.0


class DriverHost:
    """The drivers' thread. Call `start` and `stop` at most once each."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="encamp-drivers", daemon=True)
        self._stopping = False

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    def start(self) -> None:
        self._thread.start()

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_forever()
            self._unwind()
        finally:
            self._loop.close()

    def _unwind(self) -> None:
        """Cancel the remaining tasks, in order of their names, and wait for their end."""
        left = sorted(asyncio.all_tasks(self._loop), key=lambda task: task.get_name())
        for task in left:
            task.cancel()
        if left:
            self._loop.run_until_complete(asyncio.wait(left, timeout=_STOP_S))
        self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        self._loop.run_until_complete(self._loop.shutdown_default_executor())

    async def call[T](self, work: Coroutine[Any, Any, T], *, timeout_s: float | None = None) -> T:
        """Run a coroutine on the drivers' loop and wait for its result.

        When the caller is cancelled or the timeout expires, the coroutine is cancelled, and `call` waits for its end.
        So its cleanup does not run at the same time as the next call.
        Raises: what the coroutine raises; TimeoutError; Unavailable when the host is stopping.
        """
        if self._stopping or self._loop.is_closed():
            work.close()
            raise Unavailable("the drivers of this node are being shut down")
        carried = _Call(work, self._loop)
        outcome = carried.outcome
        try:
            await asyncio.wait([outcome], timeout=timeout_s)
            if outcome.done():
                return outcome.result()
        except asyncio.CancelledError:
            carried.cancel()
            await asyncio.wait([outcome], timeout=_CANCEL_S)
            raise
        carried.cancel()
        await asyncio.wait([outcome], timeout=_CANCEL_S)
        raise TimeoutError(f"the driver did not respond within {timeout_s:g} s")

    async def stop(self) -> None:
        """Cancel what runs on the loop and end the thread. Takes a limited time."""
        self._stopping = True
        if not self._thread.is_alive():
            # it may never have been started
            self._loop.close()
            return
        self._loop.call_soon_threadsafe(self._loop.stop)
        await asyncio.to_thread(self._thread.join, 2 * _STOP_S)
        if self._thread.is_alive():
            log.error(
                "the drivers' thread did not stop within %g s; it ends when the agent exits", 2 * _STOP_S
            )


class _Call[T]:
    """Runs a coroutine on the drivers' loop. However it ends, `outcome` is resolved on the caller's loop."""

    _task: asyncio.Task[T]

    def __init__(self, work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> None:
        self._work = work
        self._loop = loop
        self.outcome: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self.outcome.add_done_callback(lambda done: done.cancelled() or done.exception())
        loop.call_soon_threadsafe(self._start)

    def cancel(self) -> None:
        # a loop that is closed has cancelled its tasks
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(lambda: self._task.cancel())

    def _start(self) -> None:
        self._task = self._loop.create_task(_without_exit(self._work))
        self._task.add_done_callback(self._on_end)

    def _on_end(self, _task: asyncio.Task[T]) -> None:
        # a task that is cancelled before its first step has not awaited it
        self._work.close()
        try:
            self.outcome.get_loop().call_soon_threadsafe(self._resolve)
        except RuntimeError:
            log.debug("the loop that called a driver is gone")

    def _resolve(self) -> None:
        if self._task.cancelled():
            self.outcome.set_exception(Unavailable("the call to the driver was cancelled"))
        elif (error := self._task.exception()) is not None:
            self.outcome.set_exception(error)
        else:
            self.outcome.set_result(self._task.result())


async def _without_exit[T](work: Coroutine[Any, Any, T]) -> T:
    """In a task, these two exceptions would stop the loop."""
    try:
        return await work
    except (SystemExit, KeyboardInterrupt) as caught:
        raise RuntimeError(
            f"the driver tried to exit the agent's process ({type(caught).__name__}: {caught})"
        ) from None
