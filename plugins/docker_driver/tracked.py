"""One task of the driver while the agent lives: its container, the wait for its end, its log pump.

Theory: the watch asks the engine until it knows how the container ended. If the engine is down, the watch waits for it,
because only the engine knows how the container has ended. The result is returned after the output is written, or
after a timeout. That it has ended can also be seen without the engine (process.py).
"""

import asyncio
import logging
import signal
import time
from typing import Any, Final

import msgspec

from plugins.cgroups.sample import Sampler
from plugins.cpu_rate import CpuRate
from plugins.docker_driver.engine import Engine, pauses
from plugins.docker_driver.facts import ended_mono_ns, exit_result
from plugins.docker_driver.logpump import LogPump
from plugins.docker_driver.oom import has_oom_event
from plugins.docker_driver.process import Process, process_of
from plugins.docker_driver.restarts import has_restarted
from plugins.docker_driver.stream import EngineDown, EngineError
from plugins.driver import ExitResult, LogConfig, Stranded
from plugins.loops import keep_running

#: how long the exit of a task is delayed for the rest of its output.
DRAIN_TIMEOUT_S: Final = 5.0
#: how much longer the removal of the container, which deletes the engine's copy of the output, waits for it.
REMOVAL_DRAIN_S: Final = 25.0
#: how long the engine gets to say how a container has ended, whose process is gone.
VERDICT_S: Final = 5.0
_PROCESS_POLL_S: Final = 5.0


class HandleState(msgspec.Struct, frozen=True, kw_only=True):
    """What a task handle stores: enough to take the container back."""

    container_id: str
    name: str
    task: str
    image_id: str
    tty: bool
    logs: LogConfig
    collect_logs: bool = True
    #: the container's own address; "" where it shares that of the machine.
    ip: str = ""
    port: int = 0
    pid: int = 0
    #: it is in the network of its allocation.
    joined: bool = False
    #: None: the engine's processes are not visible here, or an older version has started it.
    process: Process | None = None
    #: as in `TaskHandle`.
    first_task_id: str = ""
    #: of the settings with which it was created; "": it is not to be started again.
    digest: str = ""


class Tracked:
    """Owned by the driver; `close` ends the tasks that run for it here, not the container."""

    def __init__(
        self,
        engine: Engine,
        task_id: str,
        state: HandleState,
        pump: LogPump | None,
        logger: logging.Logger,
        *,
        has_daemon: bool,
    ) -> None:
        self.engine = engine
        self.task_id = task_id
        self.state = state
        self._process = state.process
        self.cpu = CpuRate()
        self.sampler: Sampler | None = None
        self.logger = logger
        self._pump = pump
        #: whether the engine's events must explain the exit: not if the driver stops it, or without a daemon.
        self.needs_events = has_daemon
        self._pumping = (
            asyncio.create_task(
                keep_running("container logs", pump.run, of=task_id), name=f"docker logs {state.name}"
            )
            if pump is not None
            else None
        )
        self._watching = asyncio.create_task(
            keep_running("container wait", self._watch, of=task_id), name=f"docker wait {state.name}"
        )

    @property
    def ended(self) -> ExitResult | None:
        """How the task ended, as far as this process knows."""
        if self._watching.done() and not self._watching.cancelled() and self._watching.exception() is None:
            return self._watching.result()
        return None

    async def wait(self) -> ExitResult:
        """Wait for the end. Several callers may wait, and each may be cancelled."""
        return await asyncio.shield(self._watching)

    def has_ended(self) -> bool:
        """Whether it is certain that nothing runs in the container, by the word of the engine or of the kernel."""
        if self.ended is not None:
            return True
        # it reads only the kernel's memory, and each container asks every few seconds, so it takes no thread
        return self._process is not None and self._process.has_ended()

    async def wait_while_engine_can_tell(self) -> ExitResult:
        """Like `wait`. Raises Stranded if the container has ended, and the engine does not respond."""
        while True:
            had_ended = self.has_ended()
            await asyncio.wait([self._watching], timeout=VERDICT_S if had_ended else _PROCESS_POLL_S)
            if self._watching.done():
                return self._watching.result()
            if had_ended and (silence := await self.why_stranded()) and not self._watching.done():
                raise Stranded(silence)

    async def why_stranded(self) -> str:
        """The engine's error, if the container has ended and the engine does not respond; otherwise ""."""
        if not self.has_ended():
            return ""
        try:
            await self.engine.ping()
        except EngineDown as error:
            return error.message
        return ""

    async def _watch(self) -> ExitResult:
        result = await self._container_end()
        if self._pumping is not None and self._pump is not None:
            self._pump.container_ended()
            done, _ = await asyncio.wait([self._pumping], timeout=DRAIN_TIMEOUT_S)
            if not done:
                self.logger.warning(
                    "task %s has exited; its last output is still being written", self.task_id
                )
        return result

    async def _container_end(self) -> ExitResult:
        wait = pauses()
        away = False
        while True:
            try:
                result = await self._ask_end()
                if result is not None:
                    return result
            except EngineDown as error:
                if not away:
                    self.logger.warning("waiting for the Docker engine: %s", error)
                away = True
            except EngineError as error:
                if error.status == 404:
                    return ExitResult(
                        error=f"container {self.state.name} was removed by somebody else; its exit code is unknown"
                    )
                self.logger.warning("cannot wait for container %s: %s", self.state.name, error)
            else:
                if away:
                    self.logger.info("the Docker engine is back; task %s runs", self.task_id)
                    wait = pauses()
                away = False
            await asyncio.sleep(next(wait))

    async def _ask_end(self) -> ExitResult | None:
        """Wait until the engine reports the end, then check. None: the container still runs."""
        found = await self._inspect()
        if found is not None:
            return found
        await self.engine.wait_stopped(self.state.container_id)
        return await self._inspect()

    async def _inspect(self) -> ExitResult | None:
        inspected = await self.engine.inspect(self.state.container_id)
        found = exit_result(inspected)
        if found is None:
            # the handle of an older version does not name the process
            self._process = self._process or process_of(
                self.state.container_id, inspected["State"].get("Pid", 0)
            )
            return None
        if found.successful and await self._was_cut_off(inspected):
            found = ExitResult(
                error="it exited with 0, but a restart of the Docker engine may have stopped it"
            )
        if self.needs_events and not found.oom_kills:
            was_killed = found.signal == signal.SIGKILL
            if await has_oom_event(self.engine, inspected, was_killed=was_killed):
                found = msgspec.structs.replace(found, oom_killed=was_killed, oom_kills=1)
        ended = ended_mono_ns(inspected, time.time_ns(), time.monotonic_ns())
        return msgspec.structs.replace(found, ended_mono_ns=ended)

    async def _was_cut_off(self, inspected: dict[str, Any]) -> bool:
        """Raises: EngineDown."""
        try:
            return self.needs_events and await has_restarted(self.engine, inspected)
        except EngineDown:
            raise
        except EngineError, TimeoutError:
            return False  # a proxy in front of the engine may forbid its events

    async def finish_logs(self) -> None:
        """Wait for the remaining output of an exited container. Call it before the container is removed."""
        if self.ended is None or self._pumping is None or self._pump is None:
            return
        done, _ = await asyncio.wait([self._pumping], timeout=REMOVAL_DRAIN_S)
        if not done:
            waited_s = DRAIN_TIMEOUT_S + REMOVAL_DRAIN_S
            self._pump.report(
                f"Output may be missing: it could not be copied within {waited_s:g} s of the exit"
            )

    async def close(self) -> None:
        """Cancel both tasks and wait for them. Idempotent."""
        running = [aio_task for aio_task in (self._watching, self._pumping) if aio_task is not None]
        for aio_task in running:
            aio_task.cancel()
        await asyncio.wait(running)
        if self._pump is not None:
            self._pump.close()


def encode_state(state: HandleState) -> dict[str, Any]:
    """The handle's data as plain JSON values."""
    built: dict[str, Any] = msgspec.to_builtins(state)
    return built
