"""Manages the worker processes: starts them, keeps them alive, and sends them bytes.

Theory: a ROUTER socket listens on an ipc path with mode 0600. Each worker has a name that is used only once, so a late
message from a killed worker cannot be mistaken for one from its successor. The workers live as long as the server.
Their owner changes with the leader. `use` gives them to the new owner: idle workers at once; busy ones are replaced,
because the new owner has not asked for their answers.

The process of an idle worker is ended to save its memory, and the next message starts another under the same name. The
owner sees only that the answer takes longer, and that the worker asks for the whole fleet again.

Not here: the content of the messages (pool.py, remote_workers.py).
"""

import asyncio
import itertools
import logging
import os
import shutil
import socket
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import zmq

from daemon.aio.scope import Scope
from daemon.model.errors import Unavailable
from daemon.rpc.address import SOCKET_BYTES_MAX
from daemon.rpc.transport.pump import Pump
from plugins.python_command import python_command

log = logging.getLogger("encamp.pool")

#: seconds to wait before a dead worker is replaced, if another died within the last minute.
RESTART_DELAY_S = 1.0
#: seconds without a message after which the process of a worker is ended.
IDLE_S = 30.0
#: a process that got a message of this size is kept: its fleet or its jobs are large, and a new start would take long.
LARGE_BYTES = 2**20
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


@dataclass
class _Demand:
    """What decides whether a worker has a process."""

    #: when its process last sent a message.
    used_at: float = field(default_factory=time.monotonic)
    is_large: bool = False
    #: messages that wait for its next process; None unless it was ended for being idle.
    held: list[bytes] | None = None
    wanted: asyncio.Event = field(default_factory=asyncio.Event)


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
        self._demand: dict[str, _Demand] = {}
        #: workers that were killed intentionally.
        self._told: set[str] = set()
        self._scope = Scope("workers")
        self._opened = ExitStack()
        self._pump: Pump | None = None
        self._address = ""

    async def start(self) -> None:
        """Bind the socket and start the processes; each of them reports when it is ready."""
        sweep()
        try:
            directory = self._opened.enter_context(tempfile.TemporaryDirectory(prefix=_PREFIX, dir=_place()))
        except OSError as error:
            raise Unavailable(
                f"cannot create the socket of the evaluation workers: {error}; set TMPDIR to a directory with a "
                "short path that this user may write to"
            ) from error
        context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._opened.callback(context.term)
        router = self._opened.enter_context(context.socket(zmq.ROUTER))
        router.setsockopt(zmq.LINGER, 0)
        router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        # the socket may not have noticed yet that the last process of that name is gone
        router.setsockopt(zmq.ROUTER_HANDOVER, 1)
        self._address = f"ipc://{Path(directory) / _SOCKET}"
        router.bind(self._address)
        self._pump = Pump(router, self._on_message, on_unreachable=lambda identity: None)
        self._opened.callback(self._pump.close)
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
            demand = self._demand[name]
            demand.is_large |= len(data) >= LARGE_BYTES
            if demand.held is None:
                self._pump.send([name.encode(), data])
            else:
                demand.held.append(data)
                demand.wanted.set()

    def kill(self, name: str) -> None:
        """Replace a worker."""
        self._owed.pop(name, None)
        demand = self._demand.get(name)
        if demand is not None and demand.held is not None:
            self._told.add(name)
            demand.wanted.set()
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
        demand = self._demand[name]
        demand.used_at = time.monotonic()
        if demand.held is not None:
            # the new process of an idle worker is ready; the owner knows that worker already
            held, demand.held = demand.held, None
            for data in held:
                assert self._pump is not None
                self._pump.send([name.encode(), data])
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
            demand = self._demand[name] = _Demand()
            try:
                pid, code = await self._run(name, demand)
            finally:
                self._owed.pop(name, None)
                del self._demand[name]
            self.replaced += 1
            was_told = name in self._told
            self._told.discard(name)
            level = logging.DEBUG if was_told else logging.WARNING
            log.log(
                level, "evaluation worker %s (pid %d) exited with code %d; it is replaced", name, pid, code
            )
            if self._owner is not None:
                self._owner.on_ended(name, f"worker {name} exited with code {code}")
            now = time.monotonic()
            if now - died_at < 60:
                await asyncio.sleep(RESTART_DELAY_S)
            died_at = now

    async def _run(self, name: str, demand: _Demand) -> tuple[int, int]:
        """Run a worker until it dies or is killed. Returns the id and the exit code of its last process."""
        while True:
            process = self._processes[name] = await self._spawn(name)
            try:
                is_idle = name not in self._told and await self._until_idle(name, process, demand)
                if is_idle:
                    demand.held = []
                    demand.wanted.clear()
            finally:
                if process.returncode is None:
                    process.kill()
                code = await process.wait()
                del self._processes[name]
            if is_idle:
                await demand.wanted.wait()
            if not is_idle or name in self._told:
                return process.pid, code

    async def _until_idle(self, name: str, process: asyncio.subprocess.Process, demand: _Demand) -> bool:
        """Wait until the process has been idle for long enough (True) or has ended (False)."""
        while process.returncode is None:
            left_s = demand.used_at + IDLE_S - time.monotonic()
            if left_s <= 0 and self._owed.get(name) == 0 and not demand.is_large:
                return True
            with suppress(TimeoutError):
                async with asyncio.timeout(left_s if left_s > 0 else IDLE_S):
                    await process.wait()
        return False

    async def _spawn(self, name: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            *python_command(
                "daemon.evaluation.worker",
                "--address",
                self._address,
                "--name",
                name,
                "--parent",
                str(os.getpid()),
            ),
            stdin=asyncio.subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(p for p in sys.path if p)},
        )

    async def close(self) -> None:
        """Kill all workers and wait for their end. Idempotent."""
        self._owner = None
        await self._scope.close()
        # killed already, but the wait for them was cancelled
        while self._processes:
            await self._processes.popitem()[1].wait()
        self._opened.close()
        self._pump = None
