"""The streams of an attached task that the supervisor starts: three FIFOs, or a terminal.

Theory: the supervisor opens them by their paths, so they also reach it from a plugin in another process. The agent
holds the other ends. The kernel keeps what the task has written until the agent has read it, also after the task's end.
"""

import asyncio
import os
import socket
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path

from msgspec.structs import replace

from plugins.driver import Attachment, DriverError, ExecIO, TaskConfig, TaskHandle
from plugins.run_config import RunConfig
from plugins.supervisor.streams import Streams, Terminal, deliver, feed, resize

Start = Callable[[TaskConfig], Awaitable[TaskHandle]]
#: a runtime has sent the terminal before it exits.
_CONSOLE_S = 5.0


class ProcessAttachment(Attachment):
    def __init__(self, streams: Streams) -> None:
        self._streams = streams

    async def relay(self, io: ExecIO) -> None:
        streams = self._streams
        outputs = [asyncio.ensure_future(deliver(fd, name, io)) for fd, name in streams.outputs]
        inputs = [asyncio.ensure_future(feed(streams, io))]
        if isinstance(streams, Terminal):
            inputs.append(asyncio.ensure_future(resize(streams, io, lambda: None)))
        try:
            await asyncio.gather(*outputs)
        finally:
            for copying in (*outputs, *inputs):
                copying.cancel()
            await asyncio.gather(*outputs, *inputs, return_exceptions=True)

    async def close(self) -> None:
        self._streams.close()


async def start_attached(
    start: Start, task: TaskConfig, data_dir: Path, *, runtime_makes_terminal: bool = False
) -> tuple[TaskHandle, Attachment]:
    """Call a driver's `start` with new streams. Raises: DriverError."""
    run = task.run
    assert run is not None
    try:
        with tempfile.TemporaryDirectory(prefix="attach-", dir=data_dir) as directory:
            if run.terminal is None:
                return await _with_fifos(start, task, run, directory)
            task = replace(task, env={"TERM": "xterm", **task.env})
            if runtime_makes_terminal:
                return await _with_console(start, task, run, directory)
            return await _with_terminal(start, task, run)
    except OSError as error:
        raise DriverError(f"cannot connect the streams of the task: {error}") from error


async def _with_fifos(
    start: Start, task: TaskConfig, run: RunConfig, directory: str
) -> tuple[TaskHandle, Attachment]:
    paths = tuple(os.path.join(directory, name) for name in ("stdin", "stdout", "stderr"))
    with ExitStack() as on_failure:
        fds = []
        # a FIFO cannot be opened for writing alone before it has a reader
        for path, mode in zip(paths, (os.O_RDWR, os.O_RDONLY, os.O_RDONLY), strict=True):
            os.mkfifo(path, 0o600)
            fds.append(os.open(path, mode | os.O_NONBLOCK | os.O_CLOEXEC))
            on_failure.callback(os.close, fds[-1])
        handle = await start(replace(task, run=replace(run, stdio=paths)))
        on_failure.pop_all()
    streams = Streams()
    streams.stdin, stdout, stderr = fds
    streams.outputs = [(stdout, "stdout"), (stderr, "stderr")]
    return handle, ProcessAttachment(streams)


async def _with_terminal(start: Start, task: TaskConfig, run: RunConfig) -> tuple[TaskHandle, Attachment]:
    assert run.terminal is not None
    master, slave = os.openpty()
    terminal = Terminal(master)
    try:
        terminal.resize(*run.terminal)
        handle = await start(replace(task, run=replace(run, stdio=(os.ttyname(slave),) * 3)))
    except BaseException:
        terminal.close()
        raise
    finally:
        os.close(slave)
    return handle, ProcessAttachment(terminal)


async def _with_console(
    start: Start, task: TaskConfig, run: RunConfig, directory: str
) -> tuple[TaskHandle, Attachment]:
    """Only a terminal of the container's own /dev/pts can be its controlling one."""
    with ExitStack() as stack:
        # the path of a socket may have at most 107 bytes
        base = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        stack.callback(os.close, base)
        path = f"/proc/{os.getpid()}/fd/{base}/console"
        listener = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        listener.bind(path)
        listener.listen(1)
        handle = await start(replace(task, run=replace(run, console_socket=path)))
        master = await asyncio.to_thread(_receive_terminal, listener)
    return handle, ProcessAttachment(Terminal(master))


def _receive_terminal(listener: socket.socket) -> int:
    """Blocking. Raises: OSError."""
    listener.settimeout(_CONSOLE_S)
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(_CONSOLE_S)
        _, fds, _, _ = socket.recv_fds(connection, 4096, 1, socket.MSG_CMSG_CLOEXEC)
    if not fds:
        raise OSError("the runtime has sent no terminal")
    os.set_inheritable(fds[0], False)
    return fds[0]
