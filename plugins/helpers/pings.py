"""Pings for a helper that has no requests of its own: it echoes what arrives at an inherited socket."""

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress

_VARIABLE = "ENCAMP_PING_FD"


class Pings:
    """The agent's end. The helper must inherit `fd` and `env`."""

    def __init__(self) -> None:
        self._ours, self._theirs = socket.socketpair()
        self._ours.setblocking(False)
        self.fd = self._theirs.fileno()
        self.env = {_VARIABLE: str(self.fd)}
        self._echoed = asyncio.Event()
        asyncio.get_running_loop().add_reader(self._ours, self._receive)

    def _receive(self) -> None:
        with suppress(BlockingIOError):
            self._ours.recv(4096)
            self._echoed.set()

    def send(self) -> None:
        with suppress(BlockingIOError):
            self._ours.send(b".")

    async def ping(self) -> None:
        self._echoed.clear()
        self.send()
        await self._echoed.wait()

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._ours)
        self._ours.close()
        self._theirs.close()


def answer_pings(on_ping: Callable[[], None] = lambda: None) -> None:
    """In the helper: respond for as long as its event loop runs."""
    fd = int(os.environ.pop(_VARIABLE))
    os.set_blocking(fd, False)
    os.set_inheritable(fd, False)
    loop = asyncio.get_running_loop()

    def echo() -> None:
        with suppress(OSError):
            if os.read(fd, 4096):
                on_ping()
                os.write(fd, b".")
            else:
                loop.remove_reader(fd)

    loop.add_reader(fd, echo)
