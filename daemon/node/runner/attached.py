"""The client of an attached run: the task starts for it, and ends after it has vanished.

Theory: the run has one client, once. The task starts only when that is there, so no output precedes it. A client that
vanishes does not close the task's input, because a program would take half of its input for the whole.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.runs.one_off import CLIENT_GRACE_NS
from daemon.node.drivers.remote import NoInput, RemoteDriver
from plugins.driver import Attachment, DriverError, ExecIO, TaskConfig, TaskHandle

_GRACE_S = CLIENT_GRACE_NS / NS_PER_S


class AttachedRun:
    """Owned by the allocation's runner."""

    def __init__(self, *, is_restored: bool) -> None:
        """`is_restored`: an earlier agent had the client, whose connection has ended with it."""
        self._is_taken = is_restored
        self._terminal: tuple[int, int] | None = None
        self._has_client = asyncio.Event()
        self._has_come = asyncio.Event()
        self._has_left = asyncio.Event()
        self.has_started = asyncio.Event()
        self._streams: tuple[RemoteDriver, Attachment] | None = None

    def take(self, terminal: tuple[int, int] | None) -> None:
        """A client arrives, which must call `leave`. Raises: Conflict."""
        if self._is_taken:
            raise Conflict("the run has had a client already, and takes no other")
        self._is_taken = True
        self._terminal = terminal
        self._has_client.set()
        self._has_come.set()

    def leave(self) -> None:
        self._has_client.clear()
        self._has_left.set()

    async def start(self, driver: RemoteDriver, config: TaskConfig) -> TaskHandle:
        """Wait for the client, and start the task. Raises what the driver's start raises."""
        await self._has_client.wait()
        assert config.run is not None
        config = replace(config, run=replace(config.run, terminal=self._terminal))
        handle, attachment = await driver.start_attached(config)
        self._streams = driver, attachment
        self.has_started.set()
        return handle

    @property
    def driver_loop(self) -> asyncio.AbstractEventLoop:
        """Only after the start."""
        assert self._streams is not None
        return self._streams[0].loop

    async def relay(self, io: ExecIO) -> None:
        """Only after the start. Returns at the end of the output. Raises: DriverError, and what `io` raises."""
        assert self._streams is not None
        driver, attachment = self._streams
        await driver.relay(attachment, io)

    async def watch(self, stop: Callable[[str], None]) -> None:
        """Call `stop` with a reason once the run has been without a client for too long."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_GRACE_S):
                await self._has_come.wait()
            await self._has_left.wait()
            async with asyncio.timeout(_GRACE_S):
                await self._discard_output()
                await asyncio.Event().wait()
        stop(f"Its client has been gone for {_GRACE_S:g} s")

    async def _discard_output(self) -> None:
        """The program may still finish its work, which a full pipe would prevent."""
        await self.has_started.wait()
        with suppress(DriverError):
            await self.relay(_Nobody())

    async def close(self) -> None:
        """Release the streams, unless the client is still reading them; it calls this too."""
        if self._streams is not None and not self._has_client.is_set():
            driver, attachment = self._streams
            await driver.detach(attachment)


class _Nobody(NoInput):
    """Its input never ends."""

    async def stdin(self) -> AsyncIterator[bytes]:
        await asyncio.Event().wait()
        yield b""
