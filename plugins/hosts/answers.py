"""What a plugin may ask of the agent: to tell of a task's progress, and to speak with the caller of a command."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, Literal, NamedTuple

import msgspec

from plugins.driver import DriverEvent, ExecIO
from plugins.hosts.channel import TEXT_MAX

_FORMS: dict[str, Any] = {
    "event": tuple[str, DriverEvent],
    "stdin": tuple[int],
    "size": tuple[int],
    "output": tuple[int, Literal["stdout", "stderr"], bytes],
}


class _Caller(NamedTuple):
    """Somebody who runs a command in a task, and the event loop that this belongs to."""

    io: ExecIO
    loop: asyncio.AbstractEventLoop
    stdin: AsyncIterator[bytes]
    sizes: AsyncIterator[tuple[int, int]]

    async def do[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run something on the caller's loop."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self.loop))


class Answers:
    """Carries out the calls of one plugin."""

    def __init__(self) -> None:
        #: by the name of the driver.
        self.emit: dict[str, Callable[[DriverEvent], None]] = {}
        self._callers: dict[int, _Caller] = {}
        self._numbers = itertools.count(1)

    @contextmanager
    def caller(self, io: ExecIO, loop: asyncio.AbstractEventLoop) -> Iterator[int]:
        """The number by which the plugin can speak with a caller while a command runs."""
        number = next(self._numbers)
        self._callers[number] = _Caller(io, loop, aiter(io.stdin()), aiter(io.resizes()))
        try:
            yield number
        finally:
            del self._callers[number]

    async def handle(self, name: str, body: bytes) -> Any:
        """Carry out one call."""
        first, *rest = msgspec.msgpack.decode(body, type=_FORMS[name])
        if name == "event":
            self.emit[first](_short(*rest))
            return None
        caller = self._callers[first]
        if name == "output":
            return await caller.do(caller.io.output(*rest))
        return await caller.do(_next(caller.stdin if name == "stdin" else caller.sizes))


async def _next[T](items: AsyncIterator[T]) -> T | None:
    return await anext(items, None)


def _short(event: DriverEvent) -> DriverEvent:
    """An event of a size that the servers can keep."""
    fits = sum(len(key) + len(value) for key, value in event.details.items()) <= TEXT_MAX
    details = event.details if fits else {}
    return DriverEvent(task_id=event.task_id, message=event.message[:TEXT_MAX], details=details)
