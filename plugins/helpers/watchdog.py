"""Pings a helper process, and kills it if it hangs. Its owner then starts another, as after a crash."""

import asyncio
import logging
import os
import signal
import socket
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress

from plugins.helpers.hangs import SAMPLE_S, Activity, Silence
from plugins.helpers.kinds import Helper
from plugins.supervisor.kernel import read_stat, signal_process

log = logging.getLogger("encamp.helpers")

#: returns when the process has responded. Raises: OSError.
Ping = Callable[[], Awaitable[object]]

_INTERVAL_S = 3.0
#: earlier pings stay open beside a new one, because a late response counts too.
_OPEN_MAX = 16


class Watchdog:
    """Watches one process, until it ends or `close` is called."""

    def __init__(self, helper: Helper, pid: int, ping: Ping) -> None:
        self._helper = helper
        self._pid = pid
        self._ping = ping
        self._has_responded = asyncio.Event()
        #: why the process was killed; "": it was not.
        self.verdict = ""
        stat = read_stat(pid)
        self._start = stat.start if stat is not None else -1
        self._task = asyncio.create_task(self._run(), name=f"watchdog of {helper.name}")

    def note_response(self) -> None:
        """Any other sign that the process does its work."""
        self._has_responded.set()

    async def _run(self) -> None:
        while not self.verdict:
            await asyncio.sleep(_INTERVAL_S)
            if hang := await self._await_response():
                self._kill(hang)

    async def _await_response(self) -> str:
        """Returns how the process hangs, or "" when it has responded."""
        self._has_responded.clear()
        silence = Silence()
        pings: list[asyncio.Task[None]] = []
        try:
            while not silence.hang:
                pings = [each for each in pings if not each.done()]
                if len(pings) < _OPEN_MAX:
                    pings.append(asyncio.create_task(self._ping_once()))
                with suppress(TimeoutError):
                    async with asyncio.timeout(SAMPLE_S):
                        await self._has_responded.wait()
                if self._has_responded.is_set():
                    return ""
                with suppress(OSError):
                    silence.add(activity_of(self._pid))
            return silence.hang
        finally:
            for each in pings:
                each.cancel()

    async def _ping_once(self) -> None:
        with suppress(OSError):
            await self._ping()
            self.note_response()

    def _kill(self, hang: str) -> None:
        if signal_process(self._pid, self._start, signal.SIGKILL):
            self.verdict = hang
            log.warning("%s (pid %d) hangs, and is replaced: %s", self._helper.name, self._pid, hang)

    def close(self) -> None:
        """Stop watching; the process continues. Idempotent."""
        self._task.cancel()


def activity_of(pid: int) -> Activity:
    """Raises: OSError, also if a thread ends meanwhile. Source: proc_pid_stat(5)."""
    fields = _stat_fields(f"/proc/{pid}")
    ticks = int(fields[11]) + int(fields[12])
    states = (_stat_fields(f"/proc/{pid}/task/{thread}")[0] for thread in os.listdir(f"/proc/{pid}/task"))
    return Activity(ticks / os.sysconf("SC_CLK_TCK"), any(state in (b"R", b"D") for state in states))


def _stat_fields(directory: str) -> list[bytes]:
    """Those after the command's name, which may contain anything."""
    with open(f"{directory}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()


def peer_pid(connected: socket.socket) -> int:
    """The process that listens at the other end of a Unix socket."""
    return int(struct.unpack("3i", connected.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0])
