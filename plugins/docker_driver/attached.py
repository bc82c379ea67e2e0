"""The streams of an attached container, from the engine's attach API.

Theory: Docker gives up on the rest of a container's output two seconds after its exit. So a slow reader may hold back
the container only while it runs. From its end on, what the engine still has is read into memory at once.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from typing import Final

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.logframes import FrameReader, Message
from plugins.docker_driver.stream import EngineError, EngineStream
from plugins.driver import Attachment, DriverError, ExecIO

#: chunks that wait for the client while the container runs, and after its end. The engine buffers far fewer.
_AHEAD: Final = 16
_AHEAD_AFTER_END: Final = 100_000
_END_POLL_S: Final = 0.1
_QUERY: Final[dict[str, str | int]] = {"stream": 1, "stdin": 1, "stdout": 1, "stderr": 1}


class ContainerAttachment(Attachment):
    """`open` must be called between the container's creation and its start."""

    def __init__(self, engine: Engine, *, tty: bool, has_ended: Callable[[], bool]) -> None:
        self._engine = engine
        self._tty = tty
        self._has_ended = has_ended
        self._container_id = ""
        self._stream: EngineStream | None = None
        self._connection = AsyncExitStack()
        self._frames = FrameReader(stamped=False)
        self._waiting: deque[Message] = deque()
        self._has_output = asyncio.Event()
        self._has_room = asyncio.Event()

    async def open(self, container_id: str) -> None:
        """Raises: DriverError."""
        self._container_id = container_id
        attaching = self._engine.stream(
            "POST", f"/containers/{container_id}/attach", query=_QUERY, upgrade=True
        )
        self._stream = await self._connection.enter_async_context(attaching)

    async def relay(self, io: ExecIO) -> None:
        stream = self._stream
        if stream is None:
            raise DriverError("the container was started without a connection to its streams")
        reading = asyncio.ensure_future(self._read(stream))
        reading.add_done_callback(lambda _: self._has_output.set())
        helpers = [reading, asyncio.ensure_future(stream.feed(io.stdin()))]
        if self._tty:
            helpers.append(asyncio.ensure_future(self._resize(io)))
        try:
            while self._waiting or not reading.done():
                self._has_output.clear()
                if not self._waiting:
                    await self._has_output.wait()
                    continue
                message = self._waiting.popleft()
                self._has_room.set()
                await io.output(message.stream, message.data)
            reading.result()
        finally:
            for helper in helpers:
                helper.cancel()
            await asyncio.gather(*helpers, return_exceptions=True)

    async def _read(self, stream: EngineStream) -> None:
        while chunk := await stream.read():
            self._waiting += [Message("stdout", "", chunk)] if self._tty else self._frames.feed(chunk)
            self._has_output.set()
            while self._is_full():
                self._has_room.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(_END_POLL_S):
                        await self._has_room.wait()

    def _is_full(self) -> bool:
        if len(self._waiting) < _AHEAD:
            return False
        return len(self._waiting) >= _AHEAD_AFTER_END or not self._has_ended()

    async def _resize(self, io: ExecIO) -> None:
        async for rows, columns in io.resizes():
            await self.resize(rows, columns)

    async def resize(self, rows: int, columns: int) -> None:
        with suppress(EngineError):  # the container may have ended meanwhile
            await self._engine.call(lambda client: client.resize(self._container_id, rows, columns))

    async def close(self) -> None:
        await self._connection.aclose()
