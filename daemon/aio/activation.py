"""Socket activation: holds listening sockets, and starts the process that serves them when a client connects."""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable

from daemon.aio.signal import Signal
from daemon.model.errors import Unavailable

#: time until another process may start after one has ended by itself.
_AGAIN_S = 5.0


class Activation:
    """`run` is its loop. `name`: what the log calls the process."""

    def __init__(self, name: str, log: logging.Logger) -> None:
        self._name, self._log = name, log
        self._sockets: list[socket.socket] = []
        self._is_wanted = False
        self._changed = Signal()

    def add(self, listening: socket.socket) -> int:
        """Take over a listening socket. Returns its port."""
        self._sockets.append(listening)
        self._changed.notify()
        return int(listening.getsockname()[1])

    def descriptors(self) -> tuple[int, ...]:
        return tuple(each.fileno() for each in self._sockets)

    def wake(self) -> None:
        """Start a process as if a client had connected; during the pause after a failure, at its end."""
        self._is_wanted = True
        self._changed.notify()

    async def run(
        self, serve: Callable[[], Awaitable[int | None]], ended: Callable[[], None] = lambda: None
    ) -> None:
        """Until cancelled. `serve` runs one process and returns its exit code, or None if it ended it on purpose.

        `ended` is called after a process has failed to start or has ended by itself.
        """
        while True:
            await self._first_client()
            try:
                code = await serve()
            except (OSError, Unavailable) as error:
                self._log.error("%s failed to start, and will be retried: %s", self._name, error)
            else:
                if code is None:
                    continue
                self._log.error("%s exited with %d; the next request starts a new one", self._name, code)
            finally:
                self._is_wanted = False
            ended()
            await asyncio.sleep(_AGAIN_S)

    async def _first_client(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            while not self._is_wanted:
                for each in self._sockets:
                    loop.add_reader(each, self.wake)
                await self._changed.wait_past(self._changed.value)
        finally:
            for each in self._sockets:
                loop.remove_reader(each)

    def close(self) -> None:
        """Stop listening, after `run` has ended. Idempotent."""
        while self._sockets:
            self._sockets.pop().close()
