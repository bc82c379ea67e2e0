"""Keeps a standby process up to date while tasks use names, and takes over from the standby of an earlier agent.

See docs/decisions/dns-standby.md.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import psutil

import daemon
from daemon.aio.threads import in_thread
from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.node.config import NodeConfig
from daemon.node.dns.aliases import Aliases
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Responder
from daemon.node.dns.snapshot import SOCKET, SOCKETS_MAX, Snapshot, resume, take
from plugins.python_command import python_command

if TYPE_CHECKING:
    from daemon.node.runner.alloc_runner import AllocRunner

log = logging.getLogger("encamp.dns")

_LOG = "dns.log"
_UPDATE_S = 1.0
#: for a standby to hand over, and to read a snapshot. One that takes longer is killed.
_HAND_OVER_S, _READ_S = 3.0, 10.0
#: how long the inherited aliases and ports wait for the allocations and drivers of a new agent.
_RESTORE_S = 60.0
_RETRY_S = 30.0


class Standby:
    """Owns the node's name server. `take_over` comes before ports are opened, `run` after the restore."""

    def __init__(
        self, config: NodeConfig, lookup: Lookup, runners: Callable[[], Iterable[AllocRunner]]
    ) -> None:
        self._directory = config.state_path
        #: the tasks of a development agent end with it.
        self._is_wanted = not config.dev
        self._serves_consul = config.consul.serve
        self._lookup, self._aliases = lookup, Aliases(runners, lookup)
        self.names = Responder(lookup, self._aliases)
        self._runners = runners
        self._process: tuple[subprocess.Popen[bytes], socket.socket] | None = None
        #: what the process has: its listeners, and its snapshot; None while one is being sent.
        self._listeners: tuple[object, ...] = ()
        self._sent: Snapshot | None = None

    async def take_over(self) -> None:
        """Answer at the sockets of an earlier agent, with what it knew."""
        if (
            self._is_wanted
            and (self._directory / SOCKET).exists()
            and (found := await in_thread(self._receive))
        ):
            resume(*found, self.names, self._lookup, self._aliases)
            self.names.is_used.set()
            if not self._serves_consul:
                self.names.consul = None

    @contextmanager
    def _address(self) -> Iterator[str]:
        # through the descriptor of the directory, because the path of a socket may have at most 107 bytes
        base = os.open(self._directory, os.O_PATH)
        try:
            yield f"/proc/self/fd/{base}/{SOCKET}"
        finally:
            os.close(base)

    def _receive(self) -> tuple[Snapshot, list[int]] | None:
        """Blocking."""
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(_HAND_OVER_S)
            try:
                with self._address() as address:
                    sock.connect(address)
            except OSError:
                return None
            fds: list[int] = []
            try:
                fds = socket.recv_fds(sock, 1, SOCKETS_MAX, socket.MSG_CMSG_CLOEXEC)[1]
                with sock.makefile("rb") as rest:
                    return decode(rest.read(), Snapshot), fds
            except (OSError, InvalidInput) as error:
                log.warning("the DNS standby of the last agent has not handed over its ports: %r", error)
                for fd in fds:
                    os.close(fd)
                _kill_standby_at(self._directory / SOCKET)
                return None

    def _living(self) -> list[AllocRunner]:
        return [runner for runner in self._runners() if not runner.done.is_set()]

    async def run(self) -> None:
        """Run until cancelled."""
        now_s = asyncio.get_running_loop().time
        restored_s = now_s() + _RESTORE_S
        while self._is_wanted:
            await self.names.is_used.wait()
            is_late, living = now_s() > restored_s, self._living()
            if is_late or all(
                each.placed.network or not each.placed.group.has_own_network for each in living
            ):
                self._aliases.inherited = None
            if is_late or not living:
                await self.names.drop(lambda each: each.is_inherited)
            if living:
                await asyncio.sleep(_UPDATE_S if await self._update() else _RETRY_S)
            else:
                self._end()
                self.names.is_used.clear()

    async def _update(self) -> bool:
        """Start a process if none has the current sockets, and send it what has changed. False: that has failed."""
        snapshot, fds = take(self.names, self._lookup, self._aliases)
        listeners = tuple(self.names.listeners.values())
        if (
            self._sent is None
            or listeners != self._listeners
            or (self._process and self._process[0].poll() is not None)
        ):
            self._end()
        try:
            if fds and snapshot != self._sent:
                self._process = self._process or self._spawn(fds)
                self._listeners, self._sent, data = listeners, None, encode(snapshot)
                async with asyncio.timeout(_READ_S):
                    await asyncio.get_running_loop().sock_sendall(
                        self._process[1], len(data).to_bytes(4) + data
                    )
                self._sent = snapshot
        except OSError as error:
            log.warning(
                "names will not resolve while the agent restarts, because its standby has failed: %r", error
            )
            self._end()
            return False
        return True

    def _spawn(self, fds: tuple[int, ...]) -> tuple[subprocess.Popen[bytes], socket.socket]:
        path = self._directory / SOCKET
        path.unlink(missing_ok=True)
        ours, theirs = socket.socketpair()
        with theirs, socket.socket(socket.AF_UNIX) as control, ExitStack() as failing:
            failing.enter_context(ours)
            with self._address() as address:
                control.bind(address)
            path.chmod(0o600)
            control.listen()
            numbers = (control.fileno(), *fds)
            with (self._directory / _LOG).open("wb") as errors:
                # none of the agent's environment, which may have secrets; a session of its own, to outlive the agent
                process = subprocess.Popen(
                    python_command("daemon.node.dns", str(path), *map(str, numbers)),
                    env={"PYTHONPATH": str(Path(daemon.__file__).parent.parent)},
                    cwd="/",
                    stdin=theirs.fileno(),
                    stdout=errors,
                    stderr=errors,
                    pass_fds=numbers,
                    start_new_session=True,
                )
            failing.pop_all()
        ours.setblocking(False)
        return process, ours

    def _end(self) -> None:
        if self._process is not None:
            self._process[0].kill()
            self._process[0].wait()
            self._process[1].close()
        self._process = self._sent = None

    async def close(self) -> None:
        """Let the standby answer from now on, if tasks are left that may use names. `run` must have ended."""
        is_needed = self.names.is_used.is_set() or self._aliases.of_jobs()
        # an agent that fails before it has restored its allocations passes on what it has inherited
        if (
            self._is_wanted
            and is_needed
            and (self._living() or (self._aliases.inherited is not None and not any(self._runners())))
        ):
            await self._update()
            if self._process is not None:
                self._process[0].returncode = 0  # keeps `subprocess` from warning that it still runs
                self._process[1].close()
                self._process = None
        self._end()
        await self.names.close()


def _kill_standby_at(path: Path) -> None:
    """Free the ports of a standby that hangs. Blocking."""
    for process in psutil.process_iter(["cmdline"]):
        if {"daemon.node.dns", str(path)} <= set(process.info["cmdline"] or ()):
            with suppress(psutil.Error):
                process.kill()
                process.wait(1)
