"""Runs a driver's `prepare` in a thread, and ends what it has started when its task is stopped."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from urllib.error import URLError

from plugins.common import DriverError
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.kill import kill_members

#: the preparation that this thread works for.
current: ContextVar[Preparation | None] = ContextVar("preparation", default=None)


class Preparation:
    """For one start of one task."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._is_over = False
        self._lock = threading.Lock()
        #: 0 unless a thread works for it.
        self._thread_id = 0
        self._earlier_children: set[int] = set()

    def progress(self, message: str) -> None:
        """Raises: DriverError."""
        self.require_wanted()
        self._show(message)

    def require_wanted(self) -> None:
        """Raises: DriverError."""
        if self._is_over:
            raise DriverError("the task was stopped")

    async def run(self, work: Callable[[], object]) -> None:
        """In a thread of its own: in a pool, slow preparations would hold back the starts of all other tasks."""
        thread = ThreadPoolExecutor(1, "prepare")
        result = thread.submit(self._work, work)
        thread.shutdown(wait=False)
        await asyncio.wrap_future(result)

    def close(self) -> None:
        """A thread cannot be killed, but the programs that it waits for can."""
        with self._lock:
            self._is_over = True
            for pid in _children(self._thread_id) - self._earlier_children:
                if (stat := read_stat(pid)) is not None:
                    kill_members(pid, stat.start)

    def _work(self, work: Callable[[], object]) -> None:
        current.set(self)
        with self._lock:
            self.require_wanted()
            self._thread_id = threading.get_native_id()
            self._earlier_children = _children(self._thread_id)
        try:
            contained(work)
        except (ConnectionError, TimeoutError, URLError) as error:
            raise DriverError(f"the preparation has failed: {error}", recoverable=True) from error
        finally:
            with self._lock:
                self._thread_id = 0


def contained[T](work: Callable[[], T]) -> T:
    """Replace the exceptions that would end the event loop, or that a future cannot carry."""
    try:
        return work()
    except (SystemExit, KeyboardInterrupt, StopIteration) as error:
        raise RuntimeError(f"it has raised {error!r}").with_traceback(error.__traceback__) from None


def _children(thread_id: int) -> set[int]:
    with suppress(OSError):
        return set(map(int, Path(f"/proc/self/task/{thread_id}/children").read_text().split()))
    return set()
