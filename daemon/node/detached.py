"""Starts a process that outlives the agent (daemon/proxy/control.py), gives it its table, and notices its end."""

import asyncio
import logging
import os
import signal
import socket
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import encamp
from daemon.model.base import Wire, decode, encode
from daemon.model.errors import InvalidInput
from daemon.proxy.table import LOCK, LOG, QUERY, RELOAD, SOCKET, STATS, STATUS, TABLE
from plugins.folder import Folder
from plugins.helpers.kinds import Helper, Upgrade
from plugins.helpers.spawn import spawn_detached
from plugins.helpers.watchdog import Watchdog, peer_pid
from plugins.older_agents import keeps_stored_table
from plugins.private import private_directory, replace_private_file
from plugins.syscalls import P_PIDFD, memfd_create, pidfd_open, pidfd_send_signal

log = logging.getLogger("encamp.node")

#: time for the process to start and answer. The watchdog decides whether one that takes longer hangs.
ANSWER_S = 30.0
_POLL_S = 0.02
#: a copy of the table that survives a power loss. It may be a moment older, because no change waits for the disk.
_SYNCED = f"{TABLE}.synced"


class _Table(Protocol):
    @property
    def is_needed(self) -> bool: ...


class DetachedProcess[T: _Table, R]:
    """The process of one directory, whether this agent has started it or an earlier one."""

    def __init__(self, directory: Path, helper: Helper, table: type[T], report: type[R]) -> None:
        self._helper, self._noun = helper, helper.name
        self._table_type, self._report_type = table, report
        self._directory = directory
        self._pidfd: int | None = None
        self._watchdog: Watchdog | None = None
        self._unsynced: T | None = None
        self._syncing: asyncio.Task[None] | None = None
        #: whether it is known that no process of another version has the socket.
        self._is_current = False
        #: whether the last table is on disk.
        self.is_stored = True
        #: set while no process is known to run.
        self.has_ended = asyncio.Event()
        self.has_ended.set()

    def stored(self) -> T:
        """The table that an earlier agent has written. Blocking."""
        for path in (self._directory / TABLE, self._directory / _SYNCED):
            try:
                return decode(path.read_bytes(), self._table_type)
            except FileNotFoundError:
                continue
            except (OSError, InvalidInput) as error:
                log.warning("%s cannot be read, and is built again: %s", path, error)
        return self._table_type()

    async def _try_store(self, table: T) -> None:
        """Write the table for the next agent; `is_stored` says whether that worked."""
        try:
            await asyncio.to_thread(self._store, table, TABLE)
        except OSError as error:
            if self.is_stored:
                log.warning("the table of %s is in effect, but not stored yet: %s", self._noun, error)
            self.is_stored = False
        else:
            self.is_stored = True
            self._unsynced = table
            if self._syncing is None or self._syncing.done():
                self._syncing = asyncio.create_task(self._sync(), name=f"sync of the table of {self._noun}")

    async def _sync(self) -> None:
        while self._unsynced is not None:
            table, self._unsynced = self._unsynced, None
            try:
                await asyncio.to_thread(self._store, table, _SYNCED)
            except OSError:
                self.is_stored = False

    def _store(self, table: T, name: str) -> None:
        if not table.is_needed:
            for each in (_SYNCED, name):
                (self._directory / each).unlink(missing_ok=True)
            return
        private_directory(self._directory)
        replace_private_file(self._directory / name, encode(table), sync=name == _SYNCED)

    async def load(self, table: T) -> R:
        """Let the process use this table; start one if it is needed. Calls must not overlap. Raises: OSError."""
        if table.is_needed and self._helper.upgrade is Upgrade.REPLACE and not self._is_current:
            await self._replace_other_version()
            self._is_current = True
        await self._try_store(table)
        try:
            with open(memfd_create("table"), "wb") as file:
                file.write(encode(table))
                file.flush()
                async with asyncio.timeout(ANSWER_S):
                    return await self._reload(file.fileno(), may_start=table.is_needed)
        except TimeoutError:
            raise OSError(
                f"{self._noun} did not respond within {ANSWER_S:g} s; see {self._directory / LOG}"
            ) from None

    async def _replace_other_version(self) -> None:
        """Raises: OSError."""
        try:
            release = getattr(await self.status(), "release", "")
        except FileNotFoundError, ConnectionError:
            return
        if release != encamp.__version__:
            log.info("replacing %s of version %s", self._noun, release)
            self.replace()

    def replace(self) -> None:
        """The next `load` starts a new process beside the running one, which the new one ends. Raises: OSError."""
        for name in (LOCK, SOCKET):
            (self._directory / name).unlink(missing_ok=True)
        self._unwatch()
        self.has_ended.set()

    async def kill(self) -> None:
        if self._pidfd is not None:
            with suppress(ProcessLookupError):
                pidfd_send_signal(self._pidfd, signal.SIGKILL)
        await self.has_ended.wait()

    async def _reload(self, table_fd: int, *, may_start: bool) -> R:
        starts = 0
        while True:
            try:
                report = await self._ask(RELOAD, table_fd)
            except FileNotFoundError, ConnectionError:
                if self.has_ended.is_set():
                    if not may_start:
                        return self._report_type()
                    # the first one may have found the lock of a process that was just exiting
                    if (starts := starts + 1) > 3:
                        raise OSError(f"{self._noun} does not start; see {self._directory / LOG}") from None
                    self._watch(self._spawn())
                await asyncio.sleep(_POLL_S)
                continue
            if not self.is_stored and keeps_stored_table(report):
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

    async def query[A](self, question: Wire, answer_type: type[A]) -> A:
        """Raises: OSError."""
        with open(memfd_create("query"), "wb") as file:
            file.write(encode(question))
            file.flush()
            async with asyncio.timeout(ANSWER_S):
                return await self._exchange(answer_type, QUERY, file.fileno())

    async def _ask(self, request: bytes, *fds: int) -> R:
        return await self._exchange(self._report_type, request, *fds)

    async def _exchange[A](self, answer_type: type[A], request: bytes, *fds: int) -> A:
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_UNIX) as sock:
            sock.setblocking(False)
            with Folder.at(self._directory) as directory:
                await loop.sock_connect(sock, directory.path_of(SOCKET))
            if self._pidfd is None:
                self._watch(peer_pid(sock))
            socket.send_fds(sock, [request], fds)
            chunks = []
            while chunk := await loop.sock_recv(sock, 1 << 16):
                chunks.append(chunk)
        try:
            return decode(b"".join(chunks), answer_type)
        except InvalidInput:
            raise ConnectionResetError(f"{self._noun} exited while it was responding") from None

    def _spawn(self) -> int:
        pid = spawn_detached(self._helper, str(self._directory), log=self._directory / LOG)
        log.info("started %s (pid %d)", self._noun, pid)
        return pid

    def _watch(self, pid: int) -> None:
        with suppress(ProcessLookupError):
            self._pidfd = pidfd_open(pid)
            self.has_ended.clear()
            self._watchdog = Watchdog(self._helper, pid, partial(self._ask, STATUS))
            asyncio.get_running_loop().add_reader(self._pidfd, self._ended)

    def _ended(self) -> None:
        assert self._pidfd is not None
        with suppress(ChildProcessError):  # an earlier agent has started it
            os.waitid(P_PIDFD, self._pidfd, os.WEXITED | os.WNOHANG)
        self._unwatch()
        self.has_ended.set()

    def close(self) -> None:
        """Stop watching; the process continues. Idempotent."""
        if self._syncing is not None:
            self._syncing.cancel()
        self._unwatch()

    def _unwatch(self) -> None:
        if self._watchdog is not None:
            self._watchdog.close()
        if self._pidfd is not None:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = None
