"""Connects the client of a one-off run with its task.

The first frame is empty, and says that the task has started. The last one has the result, and is sent when all output
has been sent and nothing is left of the task.
"""

import asyncio
import time
from collections.abc import Awaitable
from typing import Literal

from daemon.aio.scope import Scope
from daemon.api.alloc_files import ExecOutput
from daemon.api.runs import AttachRequest
from daemon.model.base import encode
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.runs.run_result import result_of
from daemon.node.ports import ServerStream
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.attached import AttachedRun
from daemon.node.runner.status import client_update
from daemon.node.serve.command import BridgedIO
from plugins.driver import DriverError

#: after the task's end, so long a silence ends the output, which a process that has escaped may hold open.
_SILENCE_S = 5.0
_SIZE_MAX = 0xFFFF


class _ClientIO(BridgedIO):
    """It knows since when it has been waiting for output."""

    silent_since_s: float | None = None

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        self.silent_since_s = None
        await super().output(stream, data)
        self.silent_since_s = time.monotonic()


async def attach(runner: AllocRunner, request: AttachRequest, stream: ServerStream) -> None:
    """Raises: InvalidInput, Conflict; the stream's error when the client has disconnected."""
    run, attached = runner.placed.job.run, runner.attached
    if run is None or attached is None or request.task != run.task:
        raise InvalidInput(
            f"allocation {runner.alloc_id} has no task {request.task!r} that waits for a client"
        )
    if not (0 <= request.rows <= _SIZE_MAX and 0 <= request.columns <= _SIZE_MAX):
        raise InvalidInput(f"a terminal has at most {_SIZE_MAX} rows and columns")
    attached.take((request.rows or 24, request.columns or 80) if run.tty else None)
    try:
        async with Scope("attach") as scope:
            ending = scope.spawn(runner.done.wait(), "end")
            starting = scope.spawn(attached.has_started.wait(), "start")
            await asyncio.wait([ending, starting], return_when=asyncio.FIRST_COMPLETED)
            problem = await _relay(runner, attached, stream) if attached.has_started.is_set() else ""
        await runner.done.wait()
    finally:
        attached.leave()
        if runner.done.is_set():
            await attached.close()
    result = result_of(client_update(runner.core, runner.placed.alloc), run.task)
    exit_code = -1 if result.exit_code is None else result.exit_code
    await stream.send(encode(ExecOutput(exited=True, exit_code=exit_code, error=result.problem or problem)))


async def _relay(runner: AllocRunner, attached: AttachedRun, stream: ServerStream) -> str:
    """Returns why output may be missing, or ""."""
    io = _ClientIO(stream, attached.driver_loop)
    io.silent_since_s = time.monotonic()
    await stream.send(encode(ExecOutput()))
    async with Scope("relay") as scope:
        pumping = scope.spawn(_error_of(io.pump()), "input")
        relaying = scope.spawn(_error_of(attached.relay(io)), "output")
        while not relaying.done():
            had_ended = runner.done.is_set()
            pending = [copying for copying in (pumping, relaying) if not copying.done()]
            await asyncio.wait(pending, timeout=_SILENCE_S, return_when=asyncio.FIRST_COMPLETED)
            if pumping.done() and (error := pumping.result()) is not None:
                raise error
            since_s = io.silent_since_s
            if had_ended and since_s is not None and time.monotonic() - since_s >= _SILENCE_S:
                return ""
        error = relaying.result()
    if isinstance(error, EncampError):
        raise error
    return f"output may be missing: {error}" if error else ""


async def _error_of(copying: Awaitable[None]) -> EncampError | DriverError | None:
    try:
        await copying
    except (EncampError, DriverError) as error:
        return error
    return None
