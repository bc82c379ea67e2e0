"""Serves one copy. The agent touches no file of the task: a process with the task's rights does (daemon/copying)."""

import asyncio
import os
import socket
from contextlib import suppress

import msgspec

from daemon.aio.scope import Scope
from daemon.api.task_access import CopyRequest
from daemon.copying.order import Order
from daemon.model.errors import Conflict, InvalidInput
from daemon.node.access.relay import relay
from daemon.node.ports import ServerStream
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.rpc.frame_size import LARGE_CHUNK_BYTES
from plugins.driver import DriverError
from plugins.python_command import python_command
from plugins.waits import kill_and_wait

_PATH_CHARS_MAX = 4096
_COMPLAINT_BYTES_MAX = 16 * 1024
#: time for the process to remove its unfinished file.
_CLEAN_UP_S = 5.0


async def copy(runner: AllocRunner, request: CopyRequest, stream: ServerStream) -> None:
    """Raises: InvalidInput with the reason why the copy has failed; NotFound, Conflict."""
    words = request.path + request.name
    if not request.path or "\0" in words or len(words) > _PATH_CHARS_MAX:
        raise InvalidInput(f"a path has 1 to {_PATH_CHARS_MAX} characters, and no null byte")
    task_runner, task_id = runner.running(request.task)
    driver = task_runner.driver()
    try:
        view = await driver.view(task_id, task_runner.context.user(driver.capabilities))
    except DriverError as error:
        raise InvalidInput(f"cannot copy files of task {request.task!r}: {error.message}") from None
    order = Order(
        view=view,
        path=request.path,
        is_upload=request.is_upload,
        name=request.name,
        chunk_bytes=LARGE_CHUNK_BYTES,
    )
    async with Scope("copy", on_failure=lambda name, error: None) as scope:
        copying = scope.spawn(_run(order, stream), "process")
        # the process would keep the task's volumes in use, and write to them during a backup
        ending = scope.spawn(driver.wait(task_id), "end of the task")
        await asyncio.wait([copying, ending], return_when=asyncio.FIRST_COMPLETED)
        if not copying.done():
            raise Conflict(f"task {request.task!r} has ended during the copy")
        copying.result()


async def _run(order: Order, stream: ServerStream) -> None:
    ours, theirs = socket.socketpair()
    with ours:
        ours.setblocking(False)
        with theirs:
            process = await asyncio.create_subprocess_exec(
                *python_command("daemon.copying", msgspec.json.encode(order).decode()),
                stdin=theirs.fileno(),
                stdout=asyncio.subprocess.DEVNULL,
                stderr=asyncio.subprocess.PIPE,
                env=_environment(),
                start_new_session=True,
            )
        assert process.stderr is not None
        try:
            # a process that fails leaves data unread, which resets its socket
            with suppress(ConnectionResetError):
                await relay(stream, ours, process.wait)
            complaint = await process.stderr.read(_COMPLAINT_BYTES_MAX)
        finally:
            ours.close()
            await _reap(process)
    if process.returncode:
        reason = complaint.decode(errors="replace").strip()
        raise InvalidInput(reason or f"the process that copies has ended with status {process.returncode}")


def _environment() -> dict[str, str]:
    """Without the agent's secrets, and without a locale, whose files would be loaded from the task."""
    needed = ("PYTHONPATH", "PYTHONHOME", "PYTHONUSERBASE", "LD_LIBRARY_PATH")
    return {name: os.environ[name] for name in needed if name in os.environ} | {"LC_ALL": "C"}


async def _reap(process: asyncio.subprocess.Process) -> None:
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLEAN_UP_S):
                await process.wait()
    finally:
        await kill_and_wait(process)
