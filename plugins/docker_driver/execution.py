"""Runs a command inside a container for a caller: input, output, window size, exit code.

Theory: the SDK creates the engine's exec, which then runs over an upgraded socket on the event loop. The engine cannot
end an exec. So when the caller disconnects and the engine is local, the driver kills the command's processes on the
host. The engine names the pid. The driver holds the process by a pidfd, and kills only processes whose cgroup belongs
to the container.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.engine import Engine, pauses
from plugins.docker_driver.logframes import FrameReader
from plugins.docker_driver.stream import EngineError, EngineStream
from plugins.driver import DriverError, ExecIO, ExitResult
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.kill import kill_members

END_TIMEOUT_S: Final = 10.0
_START_TIMEOUT_S: Final = 30.0


async def run_exec(
    engine: Engine, container: str, argv: list[str], *, tty: bool, io: ExecIO, env: dict[str, str] | None
) -> ExitResult:
    """Run a command and return how it ended. Raises DriverError when it cannot be started."""
    try:
        return await _run(engine, container, argv, tty, io, env or {})
    except EngineError as error:
        if error.status in (404, 409):  # an exec disappears when its container ends
            raise DriverError(
                f"cannot run a command, because the container is not running: {error}"
            ) from error
        raise


async def _run(
    engine: Engine, container: str, argv: list[str], tty: bool, io: ExecIO, env: dict[str, str]
) -> ExitResult:
    environment = [f"{key}={value}" for key, value in env.items()]
    made = await engine.call(
        lambda client: client.exec_create(
            container, argv, stdout=True, stderr=True, stdin=True, tty=tty, environment=environment
        )
    )
    exec_id = str(made["Id"])
    start: dict[str, Any] = {"Detach": False, "Tty": tty}
    ended = False
    try:
        async with engine.stream("POST", f"/exec/{exec_id}/start", body=start, upgrade=True) as stream:
            async with _feeding(engine, exec_id, stream, io, tty):
                await _copy_output(stream, io, tty)
        result = await _result(engine, exec_id)
        ended = True
        return result
    finally:
        if not ended:
            await asyncio.shield(asyncio.ensure_future(_kill(engine, container, exec_id)))


@asynccontextmanager
async def _feeding(
    engine: Engine, exec_id: str, stream: EngineStream, io: ExecIO, tty: bool
) -> AsyncIterator[None]:
    """Run the two tasks that forward input and window sizes, as long as the block runs."""
    helpers = [asyncio.create_task(stream.feed(io.stdin()), name=f"docker exec input {exec_id[:12]}")]
    if tty:
        helpers.append(
            asyncio.create_task(_resize(engine, exec_id, io), name=f"docker exec size {exec_id[:12]}")
        )
    try:
        yield
    finally:
        for aio_task in helpers:
            aio_task.cancel()
        # a broken pipe also ends the output, which decides the result
        await asyncio.gather(*helpers, return_exceptions=True)


async def _resize(engine: Engine, exec_id: str, io: ExecIO) -> None:
    async for rows, columns in io.resizes():
        with suppress(EngineError):  # the command may have ended meanwhile
            await engine.call(
                lambda client, rows=rows, columns=columns: client.exec_resize(
                    exec_id, height=rows, width=columns
                )  # type: ignore[misc]
            )


async def _copy_output(stream: EngineStream, io: ExecIO, tty: bool) -> None:
    """The output of a terminal is plain; otherwise it comes in frames, without times."""
    reader = FrameReader(stamped=False)
    while chunk := await stream.read():
        if tty:
            await io.output("stdout", chunk)
            continue
        for message in reader.feed(chunk):
            await io.output(message.stream, message.data)
        while reader.complaints:
            await io.output("stderr", f"{reader.complaints.pop(0)}\n".encode())


async def _result(engine: Engine, exec_id: str) -> ExitResult:
    """The exit code. The engine may report "running" for a moment after the end of the output."""
    try:
        async with asyncio.timeout(END_TIMEOUT_S):
            for pause_s in pauses(0.02, 0.5):
                found = await engine.call(lambda client: client.exec_inspect(exec_id))
                if not found.get("Running") and found.get("ExitCode") is not None:
                    return ExitResult(exit_code=int(found["ExitCode"]))
                await asyncio.sleep(pause_s)
    except TimeoutError:
        pass
    return ExitResult(
        error=f"the command closed its output and kept running for over {END_TIMEOUT_S:g} s; it was killed"
    )


async def _kill(engine: Engine, container: str, exec_id: str) -> None:
    """Kill a command whose caller has disconnected, if the engine runs on this machine."""
    if not engine.address.socket_path:
        return
    with suppress(DriverError, TimeoutError):
        async with asyncio.timeout(_START_TIMEOUT_S):
            # a busy engine starts the command although its caller has gone
            for pause_s in pauses(0.05, 1.0):
                found = await engine.call(lambda client: client.exec_inspect(exec_id))
                if found.get("Pid") or (not found.get("Running") and found.get("ExitCode") is not None):
                    break
                await asyncio.sleep(pause_s)
        if found.get("Running"):
            _kill_in_container(int(found["Pid"]), str(found.get("ContainerID") or container))


def _kill_in_container(pid: int, container_id: str) -> None:
    """Kill a command and the processes that it has started, if it really belongs to the container."""

    def is_inside(member: int) -> bool:
        with suppress(OSError):
            return container_id in Path(f"/proc/{member}/cgroup").read_text()
        return False

    stat = read_stat(pid)
    if stat is not None and is_inside(pid):
        kill_members(pid, stat.start, is_inside)
