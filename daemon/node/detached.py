"""Starts a process that outlives the agent (daemon/proxy/control.py), gives it its table, and notices its end."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
import struct
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Generic, Protocol, TypeVar

import daemon
from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.proxy.table import LOG, RELOAD, SOCKET, STATS, STATUS, TABLE
from plugins.private import private_directory, replace_private_file
from plugins.python_command import python_command
from plugins.syscalls import P_PIDFD, memfd_create, pidfd_open, pidfd_send_signal

log = logging.getLogger("encamp.node")

#: time for the process to start and answer. One that takes longer counts as hung, and is killed.
ANSWER_S = 30.0
_POLL_S = 0.02
_LOG_MAX_BYTES = 1024 * 1024


class _Table(Protocol):
    @property
    def is_needed(self) -> bool: ...


T = TypeVar("T", bound=_Table)
R = TypeVar("R")


class DetachedProcess(Generic[T, R]):
    """The process of one directory, whether this agent has started it or an earlier one."""

    def __init__(self, directory: Path, module: str, noun: str, table: type[T], report: type[R]) -> None:
        self._module, self._noun = module, noun
        self._table_type, self._report_type = table, report
        self._directory = directory
        self._pidfd: int | None = None
        #: whether the last table is on disk.
        self.is_stored = True
        #: set while no process is known to run.
        self.has_ended = asyncio.Event()
        self.has_ended.set()

    def stored(self) -> T:
        """The table that an earlier agent has written. Blocking."""
        try:
            return decode((self._directory / TABLE).read_bytes(), self._table_type)
        except FileNotFoundError:
            return self._table_type()
        except (OSError, InvalidInput) as error:
            log.warning(
                "the routes of %s are built again, because its table cannot be read: %s", self._noun, error
            )
            return self._table_type()

    async def _try_store(self, table: T) -> None:
        """Write the table for the next agent; `is_stored` says whether that worked."""
        try:
            await asyncio.to_thread(self._store, table)
        except OSError as error:
            if self.is_stored:
                log.warning("the table of %s is in effect, but not stored yet: %s", self._noun, error)
            self.is_stored = False
        else:
            self.is_stored = True

    def _store(self, table: T) -> None:
        if not table.is_needed:
            (self._directory / TABLE).unlink(missing_ok=True)
            return
        private_directory(self._directory)
        replace_private_file(self._directory / TABLE, encode(table))

    async def load(self, table: T) -> R:
        """Let the process use this table; start one if it is needed. Calls must not overlap. Raises: OSError."""
        await self._try_store(table)
        try:
            with open(memfd_create("table"), "wb") as file:
                file.write(encode(table))
                file.flush()
                async with asyncio.timeout(ANSWER_S):
                    return await self._reload(file.fileno(), may_start=table.is_needed)
        except TimeoutError:
            self._kill()
            raise OSError(
                f"{self._noun} did not respond within {ANSWER_S:g} s; see {self._directory / LOG}"
            ) from None

    def _kill(self) -> None:
        if self._pidfd is not None:
            with suppress(ProcessLookupError):
                pidfd_send_signal(self._pidfd, signal.SIGKILL)

    async def kill(self) -> None:
        self._kill()
        await self.has_ended.wait()

    async def _reload(self, table_fd: int, *, may_start: bool) -> R:
        starts = 0
        while True:
            try:
                report = await self._ask(RELOAD, table_fd)
            except (FileNotFoundError, ConnectionError):
                if self.has_ended.is_set():
                    if not may_start:
                        return self._report_type()
                    # the first one may have found the lock of a process that was just exiting
                    if (starts := starts + 1) > 3:
                        raise OSError(f"{self._noun} does not start; see {self._directory / LOG}") from None
                    self._watch(self._spawn())
                await asyncio.sleep(_POLL_S)
                continue
            if not (self.is_stored or getattr(report, "takes_table", True)):
                log.warning(
                    "replacing the proxy of an older version, which would keep using the stored table"
                )
                await self.kill()
                continue
            if not may_start:
                await self.has_ended.wait()
            return report

    async def stats(self) -> R:
        """The counters. Raises: OSError."""
        async with asyncio.timeout(ANSWER_S):
            return await self._ask(STATS)

    async def status(self) -> R:
        """The report without the counters. Raises: OSError."""
        async with asyncio.timeout(ANSWER_S):
            return await self._ask(STATUS)

    async def _ask(self, request: bytes, *fds: int) -> R:
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_UNIX) as sock:
            sock.setblocking(False)
            # through the descriptor of the directory, because the path of a socket may have at most 107 bytes
            base = os.open(self._directory, os.O_PATH)
            try:
                await loop.sock_connect(sock, f"/proc/self/fd/{base}/{SOCKET}")
            finally:
                os.close(base)
            if self._pidfd is None:
                self._watch(
                    struct.unpack("3i", sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
                )
            socket.send_fds(sock, [request], fds)
            chunks = []
            while chunk := await loop.sock_recv(sock, 1 << 16):
                chunks.append(chunk)
        try:
            return decode(b"".join(chunks), self._report_type)
        except InvalidInput:
            raise ConnectionResetError(f"{self._noun} exited while it was responding") from None

    def _spawn(self) -> int:
        path = self._directory / LOG
        if path.exists() and path.stat().st_size > _LOG_MAX_BYTES:
            path.replace(path.with_suffix(".log.old"))
        # none of the agent's environment, which may have secrets; a session of its own, so that it outlives the agent
        env = {"PYTHONPATH": str(Path(daemon.__file__).parent.parent)}
        argv = python_command(self._module, str(self._directory))
        with path.open("ab") as errors:
            process = subprocess.Popen(
                argv, env=env, stdin=subprocess.DEVNULL, stdout=errors, stderr=errors, start_new_session=True
            )
        process.returncode = 0  # keeps `subprocess` from reaping it, and from warning that it still runs
        log.info("started %s (pid %d)", self._noun, process.pid)
        return process.pid

    def _watch(self, pid: int) -> None:
        with suppress(ProcessLookupError):
            self._pidfd = pidfd_open(pid)
            self.has_ended.clear()
            asyncio.get_running_loop().add_reader(self._pidfd, self._ended)

    def _ended(self) -> None:
        assert self._pidfd is not None
        with suppress(ChildProcessError):  # an earlier agent has started it
            os.waitid(P_PIDFD, self._pidfd, os.WEXITED | os.WNOHANG)
        self.close()
        self.has_ended.set()

    def close(self) -> None:
        """Stop watching; the process continues. Idempotent."""
        if self._pidfd is not None:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = None
