"""Transfers a command's streams between the supervisor and the caller, with or without a terminal.

Theory: the command gets the ends of new pipes, or one side of a new pseudo-terminal. The bytes are moved on the
caller's event loop, with at most one chunk per stream in memory, so a slow reader slows down the command. After the
command has ended, output that is already written is still delivered. There is no wait for other processes that keep the
pipe open.
"""

import asyncio
import contextlib
import errno
import fcntl
import os
import struct
import termios
from collections.abc import Callable
from typing import Any, Literal

from plugins.common import ExitResult
from plugins.driver import ExecIO
from plugins.supervisor.client import SupervisorClient
from plugins.supervisor.types import CommandSpec
from plugins.waits import until_ready

_CHUNK_BYTES = 32 * 1024
#: seconds to wait for the end of the output after the command has ended.
_TAIL_S = 0.5


async def run_command(
    client: SupervisorClient,
    task_id: str,
    spec: CommandSpec,
    io: ExecIO,
    *,
    on_resize: Callable[[], None] = lambda: None,
) -> ExitResult:
    """Run a command next to a task, and transfer its streams. Cancelling kills it. Raises: DriverError."""
    session = _new_terminal() if spec.tty else _Pipes()
    outputs: list[asyncio.Task[None]] = []
    inputs: list[asyncio.Task[None]] = []
    command = asyncio.ensure_future(client.run(task_id, spec, session.child))
    try:
        outputs = [asyncio.ensure_future(deliver(fd, name, io)) for fd, name in session.outputs]
        inputs = [asyncio.ensure_future(feed(session, io))]
        if isinstance(session, Terminal):
            inputs.append(asyncio.ensure_future(resize(session, io, on_resize)))
        while not command.done():
            pending: list[asyncio.Future[Any]] = [command, *(task for task in outputs if not task.done())]
            await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            for task in outputs:
                if task.done() and (error := task.exception()) is not None:
                    # the caller has closed the connection, so the output has no reader any more
                    raise error
        result = command.result()
        waiting = [task for task in outputs if not task.done()]
        if waiting:
            await asyncio.wait(waiting, timeout=_TAIL_S)
        return result
    finally:
        every: list[asyncio.Future[Any]] = [command, *outputs, *inputs]
        for future in every:
            future.cancel()
        await asyncio.gather(*every, return_exceptions=True)
        session.close()


class Streams:
    """The file descriptors of one command: `child` is given to the command, the others stay here."""

    child: tuple[int, int, int]
    stdin: int
    outputs: list[tuple[int, Literal["stdout", "stderr"]]]

    def end_input(self) -> None:
        """Signal the end of the input to the command."""
        if self.stdin >= 0:
            os.close(self.stdin)
            self.stdin = -1

    def close(self) -> None:
        """Close the file descriptors that stay here."""
        for fd, _ in self.outputs:
            os.close(fd)
        self.outputs = []
        self.end_input()


class _Pipes(Streams):
    def __init__(self) -> None:
        in_read, self.stdin = os.pipe2(os.O_CLOEXEC)
        out_read, out_write = os.pipe2(os.O_CLOEXEC)
        err_read, err_write = os.pipe2(os.O_CLOEXEC)
        self.child = (in_read, out_write, err_write)
        self.outputs = [(out_read, "stdout"), (err_read, "stderr")]
        for fd in (self.stdin, out_read, err_read):
            os.set_blocking(fd, False)


class Terminal(Streams):
    def __init__(self, master: int) -> None:
        self.master = master
        os.set_blocking(self.master, False)
        self.stdin = os.dup(self.master)
        self.outputs = [(self.master, "stdout")]

    def resize(self, rows: int, columns: int) -> None:
        """Change the terminal's size; the kernel sends SIGWINCH."""
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def end_input(self) -> None:
        """Send the character that means end of file, because a terminal cannot be closed in one direction."""
        if self.stdin >= 0:
            with contextlib.suppress(OSError):
                os.write(self.stdin, b"\x04")
        super().end_input()


def _new_terminal() -> Terminal:
    master, slave = os.openpty()
    terminal = Terminal(master)
    terminal.child = (slave, os.dup(slave), os.dup(slave))
    # a usable default until the caller sends the real size
    terminal.resize(24, 80)
    return terminal


async def deliver(fd: int, name: Literal["stdout", "stderr"], io: ExecIO) -> None:
    while True:
        try:
            data = os.read(fd, _CHUNK_BYTES)
        except BlockingIOError:
            await until_ready(fd)
            continue
        except OSError as error:
            if error.errno == errno.EIO:
                return  # the other side of the terminal is closed
            raise
        if not data:
            return
        await io.output(name, data)


async def feed(session: Streams, io: ExecIO) -> None:
    async for data in io.stdin():
        view = memoryview(data)
        while view:
            try:
                view = view[os.write(session.stdin, view) :]
            except BlockingIOError:
                await until_ready(session.stdin, to_write=True)
            except OSError:
                return  # the command does not read its input any more
    session.end_input()


async def resize(session: Terminal, io: ExecIO, on_resize: Callable[[], None]) -> None:
    async for rows, columns in io.resizes():
        session.resize(rows, columns)
        on_resize()
