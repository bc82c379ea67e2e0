"""Manages the worker processes: starts them, keeps them alive, and sends them bytes.

Theory: a ROUTER socket listens on an ipc path with mode 0600. Each process has a name that is used only once, so a late
message from a killed worker cannot be mistaken for one from its successor. The processes live as long as the server.
Their owner changes with the leader. `use` gives them to the new owner: idle workers at once; busy ones are replaced,
because the new owner has not asked for their answers.

Not here: the content of the messages (pool.py, remote_workers.py).
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import shutil
import socket
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import zmq

from daemon.aio.scope import Scope
from daemon.model.errors import Unavailable
from daemon.rpc.address import SOCKET_BYTES_MAX
from daemon.rpc.transport.pump import Pump

log = logging.getLogger("encamp.pool")

#: seconds to wait before a dead worker is replaced, if another died within the last minute.
RESTART_DELAY_S = 1.0
_PREFIX = "encamp-pool-"
_SOCKET = "workers"
#: seconds; directories younger than this are never removed.
_YOUNG_S = 60.0


class Owner(Protocol):
    """The component that uses the workers."""

    def on_ready(self, name: str) -> None:
        """A worker is ready for work."""

    def on_answer(self, name: str, data: bytes) -> None:
        """A worker has answered one message."""

    def on_ended(self, name: str, why: str) -> None:
        """A worker has ended, and its evaluations are lost; its replacement reports soon."""


class Workers(Protocol):
    """The worker processes of one server; the simulation has its own implementation."""

    #: the number of workers when all are running.
    size: int
    #: the number of workers that have been replaced.
    replaced: int

    async def start(self) -> None:
        """Start the processes, without waiting until they are ready."""

    def use(self, owner: Owner | None) -> None:
        """Let the workers work for this owner from now on."""

    def post(self, name: str, data: bytes) -> None:
        """Send one message to a worker, which answers it with one message."""

    def kill(self, name: str) -> None:
        """Replace a worker."""

    def is_busy(self, name: str) -> bool:
        """True while an answer of the worker is missing."""

    def pid(self, name: str) -> int:
        """Process id of a worker; 0 when it has no process (any more)."""

    async def close(self) -> None:
        """Kill all workers and wait for their end. Idempotent."""


def _place() -> str:
    """The directory for temporary files, or /tmp if that path is too long for a socket in it."""
    chosen = tempfile.gettempdir()
    longest = len(os.fsencode(chosen)) + len(f"/{_PREFIX}12345678/{_SOCKET}")
    return chosen if longest <= SOCKET_BYTES_MAX else "/tmp"


def sweep() -> None:
    """Remove the directories that killed servers of this user have left.

    A connection to its socket shows whether a server still lives. /proc would not show that: containers may share the
    temporary directory, but do not see each other's processes.
    """
    for path in Path(_place()).glob(f"{_PREFIX}*"):
        with suppress(OSError):
            status = path.stat()
            # in a young directory, the socket may be bound already, but not listen yet
            if status.st_uid == os.getuid() and time.time() - status.st_mtime > _YOUNG_S and _is_left(path):
                shutil.rmtree(path, ignore_errors=True)


def _is_left(directory: Path) -> bool:
    """True when no process listens on the directory's socket any more."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(directory / _SOCKET))
        except ConnectionRefusedError:
            return True
    return False


class WorkerProcesses:
    """Real operating-system processes."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.replaced = 0
        self._owner: Owner | None = None
        self._names = itertools.count(1)
        self._processes: dict[str, asyncio.subprocess.Process] = {}
        #: workers that have reported that they are ready -> number of messages without an answer.
        self._owed: dict[str, int] = {}
        #: workers that were killed intentionally.
        self._told: set[str] = set()
        self._scope = Scope("workers", on_failure=self._failed)
        self._directory: tempfile.TemporaryDirectory[str] | None = None
        self._context: zmq.Context[zmq.Socket[bytes]] | None = None
        self._pump: Pump | None = None
        self._socket: zmq.Socket[bytes] | None = None
        self._address = ""

    async def start(self) -> None:
        """Bind the socket and start the processes; each of them reports when it is ready."""
        sweep()
        try:
            self._directory = tempfile.TemporaryDirectory(prefix=_PREFIX, dir=_place())
        except OSError as error:
            raise Unavailable(
                f"cannot create the socket of the evaluation workers: {error}; set TMPDIR to a directory with a "
                "short path that this user may write to"
            ) from error
        self._context = zmq.Context()
        self._socket = self._context.socket(zmq.ROUTER)
        self._socket.setsockopt(zmq.LINGER, 0)
        self._socket.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self._address = f"ipc://{Path(self._directory.name) / _SOCKET}"
        self._socket.bind(self._address)
        self._pump = Pump(self._socket, self._on_message, on_unreachable=lambda identity: None)
        for number in range(self.size):
            self._scope.spawn(self._keep(), f"worker {number}")

    def use(self, owner: Owner | None) -> None:
        """Let the workers work for this owner from now on."""
        self._owner = owner
        for name, owed in list(self._owed.items()):
            if owed:
                self.kill(name)
            elif owner is not None:
                owner.on_ready(name)

    def post(self, name: str, data: bytes) -> None:
        """Send one message to a worker. If it has ended, nothing is sent; `on_ended` reports it."""
        if self._pump is not None and name in self._owed:
            self._owed[name] += 1
            self._pump.send([name.encode(), data])

    def kill(self, name: str) -> None:
        """Replace a worker."""
        self._owed.pop(name, None)
        process = self._processes.get(name)
        if process is not None and process.returncode is None:
            self._told.add(name)
            process.kill()

    def is_busy(self, name: str) -> bool:
        """True while an answer of the worker is missing."""
        return self._owed.get(name, 0) > 0

    def pid(self, name: str) -> int:
        """Process id of a worker."""
        process = self._processes.get(name)
        return process.pid if process is not None else 0

    def _on_message(self, parts: list[bytes]) -> None:
        name = parts[0].decode("ascii", "replace")
        if name not in self._processes or len(parts) != 2:
            return
        if name not in self._owed:
            if self._processes[name].returncode is None:
                self._owed[name] = 0
                if self._owner is not None:
                    self._owner.on_ready(name)
            return
        self._owed[name] -= 1
        if self._owner is not None:
            self._owner.on_answer(name, parts[1])

    async def _keep(self) -> None:
        """Keep one worker running for as long as the server lives."""
        died_at = -60.0
        while True:
            name = f"worker-{next(self._names)}"
            process = self._processes[name] = await self._spawn(name)
            try:
                code = await process.wait()
            finally:
                if process.returncode is None:
                    process.kill()
                    await process.wait()
                self._owed.pop(name, None)
                del self._processes[name]
            self.replaced += 1
            was_told = name in self._told
            self._told.discard(name)
            level = logging.DEBUG if was_told else logging.WARNING
            log.log(
                level, "evaluation worker %s (pid %d) ended with %d; it is replaced", name, process.pid, code
            )
            if self._owner is not None:
                self._owner.on_ended(name, f"worker {name} ended with {code}")
            now = time.monotonic()
            if now - died_at < 60:
                await asyncio.sleep(RESTART_DELAY_S)
            died_at = now

    async def _spawn(self, name: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "daemon.evaluation.worker",
            "--address",
            self._address,
            "--name",
            name,
            "--parent",
            str(os.getpid()),
            stdin=asyncio.subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(p for p in sys.path if p)},
        )

    def _failed(self, task: str, error: BaseException) -> None:
        log.error("%s failed: %s", task, error, exc_info=error)

    async def close(self) -> None:
        """Kill all workers and wait for their end. Idempotent."""
        self._owner = None
        await self._scope.close()
        if self._pump is not None:
            self._pump.close()
            self._pump = None
        if self._socket is not None:
            self._socket.close(0)
            self._socket = None
        if self._context is not None:
            self._context.term()
            self._context = None
        if self._directory is not None:
            self._directory.cleanup()
            self._directory = None
