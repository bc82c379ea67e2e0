"""Keeps a standby process up to date while tasks use names, and takes over from the standby of an earlier agent.

See docs/decisions/dns-standby.md.
"""

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import psutil

from daemon.aio.threads import in_thread
from daemon.model.base import decode, encode
from daemon.model.errors import InvalidInput
from daemon.node.config import NodeConfig
from daemon.node.dns.aliases import Aliases, PrivateAliases
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Responder
from daemon.node.dns.snapshot import SOCKET, SOCKETS_MAX, Snapshot, resume, take
from plugins.folder import Folder
from plugins.helpers.kinds import DNS_STANDBY
from plugins.helpers.pings import Pings
from plugins.helpers.spawn import spawn_detached
from plugins.helpers.watchdog import Watchdog
from plugins.syscalls import P_PIDFD, pidfd_open, pidfd_send_signal
lazy from daemon.node.runner.alloc_runner import AllocRunner

log = logging.getLogger("encamp.dns")

_LOG = "dns.log"
_UPDATE_S = 1.0
#: for a standby to hand over, and to read a snapshot. One that takes longer is killed.
_HAND_OVER_S, _READ_S = 3.0, 10.0
#: how long the inherited aliases and ports wait for the allocations and drivers of a new agent.
_RESTORE_S = 60.0
_RETRY_S = 30.0


class _Process:
    """A standby that this agent has started. `feed` takes its snapshots."""

    def __init__(self, path: Path, fds: tuple[int, ...]) -> None:
        self.feed, theirs = socket.socketpair()
        with theirs, ExitStack() as owned:
            owned.enter_context(self.feed)
            self.pings = owned.enter_context(closing(Pings()))
            pid = spawn_detached(
                DNS_STANDBY,
                str(path),
                *map(str, fds),
                log=path.with_name(_LOG),
                env=self.pings.env,
                stdin=theirs.fileno(),
                pass_fds=(*fds, self.pings.fd),
            )
            self._pidfd = pidfd_open(pid)
            owned.callback(os.close, self._pidfd)
            owned.enter_context(closing(Watchdog(DNS_STANDBY, pid, self.pings.ping)))
            self._owned = owned.pop_all()
        self.feed.setblocking(False)

    @property
    def has_ended(self) -> bool:
        try:
            return os.waitid(P_PIDFD, self._pidfd, os.WEXITED | os.WNOHANG) is not None
        except ChildProcessError:
            return True

    def kill(self) -> None:
        with suppress(ProcessLookupError, ChildProcessError):
            pidfd_send_signal(self._pidfd, signal.SIGKILL)
            os.waitid(P_PIDFD, self._pidfd, os.WEXITED)
        self.release()

    def release(self) -> None:
        """Leave it running, so that it answers from now on."""
        self._owned.close()


class Standby:
    """Owns the node's name server. `take_over` comes before ports are opened, `run` after the restore."""

    def __init__(
        self,
        config: NodeConfig,
        lookup: Lookup,
        runners: Callable[[], Iterable[AllocRunner]],
        private: PrivateAliases,
    ) -> None:
        self._directory = config.state_path
        #: the tasks of a development agent end with it.
        self._is_wanted = not config.dev
        self._serves_consul = config.consul.serve
        self._lookup, self._aliases = lookup, Aliases(runners, lookup, private)
        self.names = Responder(lookup, self._aliases)
        self._runners = runners
        self._process: _Process | None = None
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

    def _receive(self) -> tuple[Snapshot, list[int]] | None:
        """Blocking."""
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(_HAND_OVER_S)
            try:
                with Folder.at(self._directory) as directory:
                    sock.connect(directory.path_of(SOCKET))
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
        if self._sent is None or listeners != self._listeners or (self._process and self._process.has_ended):
            self._end()
        try:
            if fds and snapshot != self._sent:
                self._process = self._process or self._spawn(fds)
                self._listeners, self._sent, data = listeners, None, encode(snapshot)
                async with asyncio.timeout(_READ_S):
                    await asyncio.get_running_loop().sock_sendall(
                        self._process.feed, len(data).to_bytes(4) + data
                    )
                self._sent = snapshot
            if self._process is not None:
                self._process.pings.send()  # without these, it takes this agent for hung
        except OSError as error:
            log.warning(
                "names will not resolve while the agent restarts, because its standby has failed: %r", error
            )
            self._end()
            return False
        return True

    def _spawn(self, fds: tuple[int, ...]) -> _Process:
        path = self._directory / SOCKET
        path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as control:
            with Folder.at(self._directory) as directory:
                control.bind(directory.path_of(SOCKET))
            path.chmod(0o600)
            control.listen()
            return _Process(path, (control.fileno(), *fds))

    def _end(self) -> None:
        if self._process is not None:
            self._process.kill()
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
                self._process.release()
                self._process = None
        self._end()
        await self.names.close()


def _kill_standby_at(path: Path) -> None:
    """Free the ports of a standby that hangs. Blocking."""
    for process in psutil.process_iter(["cmdline"]):
        if {DNS_STANDBY.module, str(path)} <= set(process.info["cmdline"] or ()):
            with suppress(psutil.Error):
                process.kill()
                process.wait(1)
