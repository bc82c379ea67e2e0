"""Copies a container's output into the task's rotated log files, and continues at the same place after a break.

Theory: the engine itself keeps a task's recent output (by default five files of 20 MB). So the pump can catch up after
the agent or the engine was down. It writes the bytes first and then the position, with one small write into a file that
stays open. A kill between the two repeats one batch (128 KiB at most), and loses nothing. Output that the engine has
deleted before it was read is lost; the task's events report this if it can be detected.

A full disk or a power loss can leave a torn record in the engine's file, at which every read from the beginning fails.
Docker 28 reports no error: it ends every stream at that record, although the container runs. The pump then attaches to
the container, and copies its output as it comes. It never asks for the last messages: reading backwards across such a
record can crash Docker 20.10, and with it every container. Podman 4 garbles the lines that it has stored in pieces.

Not here: the format of a stream (logframes), and following the files of an engine with an inexact stream (logfile).
"""

import asyncio
import logging
import os
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import AbstractAsyncContextManager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from plugins.docker_driver.engine import Engine, pauses
from plugins.docker_driver.logfile import LogFiles, Overtaken, locate
from plugins.docker_driver.logframes import (
    FrameError,
    FrameReader,
    LineReader,
    Message,
    Position,
    Resume,
    StreamName,
    ns_to_stamp,
)
from plugins.docker_driver.stream import EngineDown, EngineError, EngineStream
from plugins.driver import LogConfig
from plugins.inotify import Watches
from plugins.logs.limit import Bucket
from plugins.logs.rotate import RotatingFile
from plugins.private import stored_json

MIB: Final = 2**20
#: pause between attempts when only the rest of an ended container's output is missing.
ENDED_PAUSE_S: Final = 0.25
#: how long a stream may continue to follow an ended container.
FOLLOW_GRACE_S: Final = 1.0
#: how long the output of an old engine collects before it is read, so that a busy task needs few reads.
BELL_PAUSE_S: Final = 0.2
#: the engine rests for this multiple of a read's duration, up to a limit: it reads a long log from its beginning.
BELL_REST_READINGS: Final = 4
BELL_REST_MAX_S: Final = 3.0
#: so often in a row the engine's files are opened without progress, after a growing pause; then the engine is asked.
OPENINGS_MAX: Final = 10
OPENING_PAUSE_S: Final = 0.01
#: Docker 20.10 may end its signals without a word, so after this long without one, the pump looks anyway.
BELL_SILENCE_S: Final = 30.0
#: shortest time before a task's events repeat that output is lost, or that the engine has reported an error.
TELL_AGAIN_S: Final = 600.0
#: how long a pump that is closed waits for the write in progress.
LAST_WRITE_S: Final = 5.0
NO_READING_STATUS: Final = (500, 501)
#: so many streams in a row that end within this time, without output, mean that the engine cannot read its file.
DEAD_ENDS_MAX: Final = 3
DEAD_END_S: Final = 30.0
#: so do fewer, if it reports an error.
COMPLAINTS_MAX: Final = 2
GAP_LINE: Final = b"\n[encamp: output is missing here, because the container engine has lost it]\n"


async def _ring(stream: EngineStream, bell: asyncio.Event) -> None:
    """Discard the data, and set the event whenever data has come."""
    while await stream.read():
        bell.set()


class PositionFile:
    """The position of one task's pump on disk."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._fd = -1

    def load(self) -> Position:
        """The stored position; the beginning when there is none or it cannot be read."""
        return stored_json(self.path, Position) or Position()

    def store(self, position: Position) -> None:
        """Write the position in place; padded, so that a shorter one covers a longer one."""
        if self._fd < 0:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        os.pwrite(self._fd, msgspec.json.encode(position).ljust(256) + b"\n", 0)

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class LogPump:
    """The pump of one container. `run` ends when the container has stopped and all is written."""

    def __init__(
        self,
        engine: Engine,
        container: str,
        *,
        task: str,
        logs: LogConfig,
        tty: bool,
        position: Path,
        pool: Executor,
        watches: Watches,
        logger: logging.Logger,
        report: Callable[[str], None] = lambda message: None,
    ) -> None:
        self.engine = engine
        self.container = container
        self.task = task
        self.logs = logs
        self.tty = tty
        self.pool = pool
        self._watches = watches
        self.logger = logger
        self.report = report
        self._ended = asyncio.Event()
        #: the engine's file has changed, or the container has ended.
        self._news = asyncio.Event()
        self._can_read_files = bool(engine.address.socket_path)
        self._stream: EngineStream | None = None
        self._abandoned = False
        self._has_complained = False
        self._dead_ends = 0
        self._told_s: dict[str, float] = {}
        self._file = PositionFile(position)
        self._files: dict[StreamName, RotatingFile] = {}

    def container_ended(self) -> None:
        """The watch calls this at the container's end: the rest is written now, without pauses and limits."""
        self._ended.set()
        self._news.set()
        asyncio.get_running_loop().call_later(FOLLOW_GRACE_S, self._abandon)

    def _abandon(self) -> None:
        """Close a stream that still follows an ended container: a restarted engine never closes it."""
        if self._stream is not None:
            self._abandoned = True
            self._stream.writer.transport.abort()

    async def _sleep(self, pause_s: float) -> None:
        """Pause between attempts; the container's end cuts it short."""
        if self._ended.is_set():
            await asyncio.sleep(min(pause_s, ENDED_PAUSE_S))
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_s):
                await self._ended.wait()

    async def run(self) -> None:
        """Copy until the container has ended. The pump survives an engine that is down and a disk that is full."""
        position = await self._in_pool(self._file.load)
        wait = pauses()
        try:
            while True:
                resume = Resume(position)
                try:
                    self._has_complained = False
                    began_s = asyncio.get_running_loop().time()
                    await self._copy(resume)
                    if not self._abandoned and not await self._is_running():
                        return
                    if await self._is_unreadable(began_s, has_advanced=resume.position != position):
                        await self._read_attached(resume)
                    self._abandoned = False
                except EngineDown as error:
                    self._dead_ends = 0
                    self.logger.debug("log stream of %s broke: %s", self.container, error)
                except FrameError as error:
                    self.logger.warning("log stream of %s: %s; reading it again", self.container, error)
                except EngineError as error:
                    if error.status == 404:
                        return
                    if error.status in NO_READING_STATUS and "reading" in error.message:
                        self.report(f"Logs cannot be collected: {error.message}")
                        return
                    self.logger.warning("cannot read logs of container %s: %s", self.container, error)
                if resume.position != position:
                    wait = pauses()
                position = resume.position
                await self._sleep(next(wait))
        finally:
            self.close()

    async def _is_unreadable(self, began_s: float, *, has_advanced: bool) -> bool:
        """Count a stream that has ended while the container runs."""
        is_short = asyncio.get_running_loop().time() - began_s < DEAD_END_S
        is_dead_end = is_short and not (has_advanced or self._ended.is_set())
        self._dead_ends = self._dead_ends + 1 if is_dead_end else 0
        if self._has_complained:
            return self._dead_ends >= COMPLAINTS_MAX
        return self._dead_ends >= DEAD_ENDS_MAX and await self.engine.follows_rotation()

    async def _read_attached(self, resume: Resume) -> None:
        """Copy the container's output from now on. It waits for a slow reader, so nothing here may wait."""
        self._dead_ends = 0
        await self._store({"stdout": GAP_LINE}, Resume(resume.position))
        self._tell(
            "unreadable", "Output is missing: the engine cannot read its own log file, as after a full disk"
        )
        frames = FrameReader(stamped=False)
        query = {"stream": 1, "stdout": 1, "stderr": 1}
        path = f"/containers/{self.container}/attach"
        async with self.engine.stream("POST", path, query=query, upgrade=True) as stream:
            self._stream = stream
            while chunk := await stream.read():
                now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
                messages = [Message("stdout", "", chunk)] if self.tty else frames.feed(chunk)
                fresh = resume.accept([Message(message.stream, now, message.data) for message in messages])
                try:
                    await self._in_pool(partial(self._write, fresh, resume))
                except OSError:
                    return  # the next gap line waits for the disk, and says so

    async def _is_running(self) -> bool:
        state = (await self.engine.inspect(self.container)).get("State", {})
        return bool(state.get("Running"))

    async def _copy(self, resume: Resume) -> None:
        """Copy everything from the position to the container's end, or until the stream breaks."""
        is_exact = await self.engine.follows_rotation()
        if not is_exact and await self._read_from_files(resume):
            return
        if self._ended.is_set():
            await self._read(resume, follow=False)
        elif is_exact:
            await self._read(resume, follow=True)
        else:
            await self._read_on_bell(resume)

    async def _read_from_files(self, resume: Resume) -> bool:
        """Copy until the container has ended. False: the engine's files are out of reach, or damaged."""
        if not self._can_read_files:
            return False
        place = locate(await self.engine.inspect(self.container), await self.engine.info())
        in_vain = 0
        while place is not None and in_vain < OPENINGS_MAX:
            before = resume.position
            try:
                with LogFiles(*place, self._watches, self._news) as files:
                    await self._follow(files, resume)
                return True
            except Overtaken:
                in_vain = in_vain + 1 if resume.position == before else 0
                await asyncio.sleep(in_vain * OPENING_PAUSE_S)
            except (OSError, FrameError) as error:
                self.logger.info("the log of %s is read through its engine: %s", self.container[:12], error)
                break
        self._can_read_files = False
        return False

    async def _follow(self, files: LogFiles, resume: Resume) -> None:
        since = ns_to_stamp(resume.position.since_ns())
        again = Resume(resume.position)
        bucket = Bucket(self.logs.rate_limit_bytes, asyncio.get_running_loop().time())
        await self._in_pool(partial(files.skip, since))
        while True:
            files.watch()
            is_replaced, has_ended = files.successors, self._ended.is_set()
            while messages := await self._in_pool(partial(files.read, since)):
                await self._write_new(messages, again, resume, bucket)
            if is_replaced:
                files.advance()
            elif has_ended:
                return
            else:
                await self._news.wait()

    async def _read_on_bell(self, resume: Resume) -> None:
        """Follow an engine whose log stream skips or repeats output, and whose files cannot be read.

        That stream only signals new output. After each signal, the pump reads what the engine has stored, which is
        exact. This is the last choice, because each read starts at the beginning of the engine's file.
        """
        bell = asyncio.Event()
        async with self._open(resume, follow=True) as stream:
            self._stream = stream
            ringing = asyncio.create_task(_ring(stream, bell), name=f"docker log bell {self.container[:12]}")
            try:
                loop = asyncio.get_running_loop()
                while not ringing.done():
                    bell.clear()
                    began_s = loop.time()
                    await self._read(resume, follow=False)
                    ended_s = loop.time()
                    rested_s = ended_s + min(BELL_REST_READINGS * (ended_s - began_s), BELL_REST_MAX_S)
                    waiter = asyncio.create_task(bell.wait(), name="docker log bell wait")
                    await asyncio.wait(
                        [ringing, waiter], timeout=BELL_SILENCE_S, return_when=asyncio.FIRST_COMPLETED
                    )
                    waiter.cancel()
                    await asyncio.wait([waiter])
                    await asyncio.wait([ringing], timeout=max(BELL_PAUSE_S, rested_s - loop.time()))
            finally:
                ringing.cancel()
                await asyncio.wait([ringing])
        if not ringing.cancelled() and (error := ringing.exception()) is not None:
            raise error
        await self._read(resume, follow=False)

    def _open(self, resume: Resume, *, follow: bool) -> AbstractAsyncContextManager[EngineStream]:
        query: dict[str, str | int] = {"stdout": 1, "stderr": 1, "timestamps": 1, "follow": int(follow)}
        since = resume.position.since()
        if since:
            query["since"] = since
        path = f"/containers/{self.container}/logs"
        return self.engine.stream("GET", path, query=query, answer_timeout_s=None)

    async def _read(self, resume: Resume, *, follow: bool) -> None:
        """Copy one stream from the position to its end."""
        again = Resume(resume.position)
        reader = LineReader() if self.tty else FrameReader()
        bucket = Bucket(self.logs.rate_limit_bytes, asyncio.get_running_loop().time())
        async with self._open(resume, follow=follow) as stream:
            if follow:
                self._stream = stream
            while True:
                chunk = await stream.read()
                messages = reader.feed(chunk) if chunk else reader.finish()
                if not chunk and messages and (self._abandoned or await self._is_running()):
                    return  # the connection broke inside a line, which will come again
                await self._write_new(messages, again, resume, bucket)
                self._tell_complaints(reader.complaints)
                if not chunk:
                    return

    async def _write_new(
        self, messages: list[Message], again: Resume, resume: Resume, bucket: Bucket
    ) -> None:
        """Write what `again` accepts, and move `resume` behind it."""
        fresh = again.accept(messages)
        if again.gap:
            await self._store({messages[0].stream: GAP_LINE}, Resume(resume.position))
            self._tell_gap(*again.gap)
            again.gap = None
        resume.position = again.position
        if fresh:
            size = sum(map(len, fresh.values()))
            await self._store(fresh, again)
            await self._pace(bucket, size)

    def _tell_gap(self, last: str, first: str) -> None:
        self._tell(
            "gap",
            f"Output is missing between {last} and {first}: the engine discarded it before it was "
            "read; a larger max-size in the logging block keeps more",
        )

    def _tell_complaints(self, complaints: list[str]) -> None:
        """Report in the task's events which errors the engine has reported."""
        for complaint in complaints:
            self._has_complained = True
            self._tell(complaint, f"The engine cannot return all output of the task: {complaint}")
        complaints.clear()

    def _tell(self, kind: str, message: str) -> None:
        """Report, but do not repeat the same message too often."""
        now_s = asyncio.get_running_loop().time()
        if now_s - self._told_s.get(kind, -TELL_AGAIN_S) >= TELL_AGAIN_S:
            self._told_s[kind] = now_s
            self.report(message)

    async def _pace(self, bucket: Bucket, count: int) -> None:
        """Slow down to the rate limit. After the container has ended, there is no limit."""
        loop = asyncio.get_running_loop()
        bucket.took(count)
        while not self._ended.is_set() and bucket.rate_bytes and bucket.allowed(1, loop.time()) < 1:
            await self._sleep(bucket.delay_s())

    async def _store(self, fresh: dict[StreamName, bytes], resume: Resume) -> None:
        """Write, and try again while the disk is full: the engine keeps output that was not read."""
        wait = pauses(0.5, 10.0)
        told = False
        while True:
            try:
                await self._in_pool(lambda: self._write(fresh, resume))
                return
            except OSError as error:
                if not told:
                    told = True
                    self.report(f"Logs cannot be written to {self.logs.dir}: {error}; trying again")
                await self._sleep(next(wait))

    def _write(self, fresh: dict[StreamName, bytes], resume: Resume) -> None:
        """Runs in a thread. Removes what is written from `fresh`, so that a second attempt does not repeat it."""
        for name in list(fresh):
            if name not in self._files:
                self._files[name] = RotatingFile(
                    self.logs.dir,
                    f"{self.task}.{name}",
                    files_max=self.logs.max_files,
                    file_max_bytes=self.logs.max_file_size_mb * MIB,
                )
            self._files[name].write(fresh[name], resume.times.get(name, []))
            del fresh[name]
        self._file.store(resume.position)

    async def _in_pool[T](self, work: Callable[[], T]) -> T:
        running = asyncio.get_running_loop().run_in_executor(self.pool, work)
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            # the thread goes on. Until it has stored its position, the next pump would repeat its output
            await asyncio.wait([running], timeout=LAST_WRITE_S)
            raise

    def close(self) -> None:
        """Close the files. Idempotent."""
        for file in self._files.values():
            with suppress(OSError):
                file.close()
        self._files.clear()
        self._file.close()
