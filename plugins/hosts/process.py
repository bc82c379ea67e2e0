"""The process of one plugin, as the agent sees it: started, asked whether it still answers, and started again.

Theory: one task owns the process. A plugin that ends, breaks the rules of the channel, or does not answer for a while
is ended, and started again after a pause that grows while this goes on. `generation` counts the starts, so that drivers
notice that theirs have to be made again. Everything here runs on the event loop of `Hosts`.
"""

import asyncio
import logging
import signal
import socket
import time
from collections.abc import Callable
from contextlib import suppress

from plugins.hosts.calls import ANSWER_MAX_BYTES, LOAD_S, UNUSABLE_STATUS, Description, environment
from plugins.hosts.channel import Channel, ChannelLost, Handler, Unexpected, WrongAnswer
from plugins.hosts.deadline import answer_within
from plugins.python_command import python_command
from plugins.waits import kill_and_wait

#: seconds between two questions whether it still answers, and seconds for the answer.
_PING_S, _ANSWER_S = 2.0, 8.0
#: seconds for a plugin to release what it holds, before its process is killed.
_CLOSE_S = 3.0
#: the pause before a new start doubles from the first to the second; after a time without trouble it is short again.
_PAUSE_S, _PAUSE_MAX_S, _CALM_S = 0.5, 60.0, 120.0


class PluginProcess:
    """One plugin. `run` is the task that owns its process."""

    def __init__(self, name: str, value: str, logger: logging.Logger, handler: Handler) -> None:
        self.name = name
        self.value = value
        self.description = Description()
        #: None while no process answers; then `problem` says why.
        self.channel: Channel | None = None
        self.problem = "has not started yet"
        self.generation = 0
        self._has_outcome = False
        self._failure, self._failed_s = "", 0.0
        self._logger = logger
        self._handler = handler
        #: replaced at every change between working and not working.
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Keep a process running for ever."""
        pause_s = _PAUSE_S
        while True:
            began_s = time.monotonic()
            problem = await self._live()
            self._failure, self._failed_s = problem, time.monotonic()
            self._note(None, problem)
            if time.monotonic() - began_s > _CALM_S:
                pause_s = _PAUSE_S
            self._logger.error("plugin %s %s; restarting it in %g s", self.name, problem, pause_s)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_MAX_S)

    def _note(self, channel: Channel | None, problem: str) -> None:
        self.channel, self.problem, self._has_outcome = channel, problem, True
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    @property
    def lately(self) -> str:
        """What was wrong with it a short while ago; "" when nothing was."""
        return self._failure if self._failure and time.monotonic() - self._failed_s < _CALM_S else ""

    async def next_change(self, timeout_s: float | None = None) -> None:
        """Wait until it works, does not work any more, or has failed once more; or until the time is over."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()

    async def first_outcome(self) -> None:
        """Wait until it has worked or failed once."""
        if not self._has_outcome:
            await self.next_change()

    async def _live(self) -> str:
        """Start a process and stay with it until its end. Returns what was wrong, as the end of a sentence."""
        ours, theirs = socket.socketpair()
        plugin_output = PluginOutput(self._logger)
        with theirs:
            try:
                process = await asyncio.create_subprocess_exec(
                    *python_command("plugins.hosts", str(theirs.fileno()), self.name, self.value),
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=asyncio.subprocess.DEVNULL,
                    stderr=asyncio.subprocess.PIPE,
                    pass_fds=[theirs.fileno()],
                    env=environment(),
                )
            except OSError as error:
                ours.close()
                return f"cannot be started: {error}"
        assert process.stderr is not None
        reading = asyncio.create_task(
            plugin_output.read(process.stderr), name=f"output of plugin {self.name}"
        )
        reader, writer = await asyncio.open_connection(sock=ours)
        channel = Channel(reader, writer, self._handler, ANSWER_MAX_BYTES)
        serving = asyncio.create_task(channel.run(), name=f"plugin {self.name}")
        why = ""
        try:
            why = await self._supervise(process.pid, channel, serving)
        finally:
            why = await self._end(process, channel, serving, kill=bool(why)) or why
            with suppress(TimeoutError):
                # a child of the plugin may keep the pipe open
                await asyncio.wait_for(reading, 0.5)
        return why or _ending(process.returncode or 0, plugin_output.last)

    async def _supervise(self, pid: int, channel: Channel, serving: asyncio.Task[None]) -> str:
        """Ask regularly. Returns why the process must be ended; "" when it has ended by itself."""
        limit_s = LOAD_S
        try:
            self.description = await answer_within(LOAD_S, pid, channel.call("describe", Description))
            self.generation += 1
            self._note(channel, "")
            limit_s = _ANSWER_S
            while not serving.done():
                await asyncio.wait([serving], timeout=_PING_S)
                await answer_within(_ANSWER_S, pid, channel.call("ping", type(None)))
        except TimeoutError:
            return f"did not respond for {limit_s:g} s, because a call in the plugin blocks; it was killed"
        except (WrongAnswer, Unexpected) as error:
            return f"violates the plugin protocol: {error}"
        except ChannelLost:
            pass
        return ""

    async def _end(
        self,
        process: asyncio.subprocess.Process,
        channel: Channel,
        serving: asyncio.Task[None],
        *,
        kill: bool,
    ) -> str:
        """End the process, if it runs. Returns what was wrong with its messages, if anything."""
        if not kill and not serving.done():
            with suppress(Exception):
                async with asyncio.timeout(_CLOSE_S):
                    await channel.call("close", type(None))
        serving.cancel()
        await asyncio.wait([serving])
        error = None if serving.cancelled() else serving.exception()
        if not kill and error is None:
            with suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), _CLOSE_S)
        await kill_and_wait(process)
        return f"violates the plugin protocol: {error}" if error is not None else ""


def _ending(status: int, last: str) -> str:
    words = f": {last}" if last else ""
    if status == UNUSABLE_STATUS:
        return f"cannot be used{words}"
    if status < 0:
        # real-time signals have no names
        names = {each.value: each.name for each in signal.Signals}
        return f"was killed by {names.get(-status, f'signal {-status}')}{words}"
    return f"exited with exit code {status}{words}"


_LINES_A_SECOND = 50
_LINE_MAX = 1000
_THROTTLE_S = 0.02
_LEVELS = {"DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARNING": logging.WARNING}


class PluginOutput:
    """The output of one process. `last` is its last line."""

    def __init__(self, logger: logging.Logger, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._logger = logger
        self._second = 0
        self._count = self._dropped = 0
        self.last = ""

    async def read(self, stream: asyncio.StreamReader) -> None:
        """Read until the end."""
        rest = b""
        while chunk := await stream.read(65536):
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                self._line(line)
            rest = rest[:_LINE_MAX]
            if self._count > _LINES_A_SECOND:
                # a full pipe costs the agent far less than each line on its own
                await asyncio.sleep(_THROTTLE_S)
        if rest:
            self._line(rest)
        self._report_dropped()

    def _line(self, line: bytes) -> None:
        text = line[:_LINE_MAX].decode(errors="replace").rstrip()
        if not text:
            return
        self.last = text
        second = int(self._clock())
        if second != self._second:
            self._report_dropped()
            self._second, self._count = second, 0
        self._count += 1
        if self._count > _LINES_A_SECOND:
            self._dropped += 1
            return
        level, _, message = text.partition(" ")
        if level in ("ERROR", "CRITICAL") or level in _LEVELS:
            self._logger.log(_LEVELS.get(level, logging.ERROR), "%s", message)
        else:
            self._logger.info("%s", text)

    def _report_dropped(self) -> None:
        if self._dropped:
            self._logger.warning("%d more lines of its output were left out", self._dropped)
            self._dropped = 0
