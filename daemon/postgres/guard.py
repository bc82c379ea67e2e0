"""Watches Patroni from outside, and ends the container before a server could write without the lock.

Theory: Patroni reports through a pipe that its loop runs, and when it has sent each request that proved its right to
write. The servers count a lease from the arrival of that request, so their lease ends later than the guard's. Whether
the server can write is read from the data directory, so that it does not depend on Patroni's opinion.
"""

import contextlib
import math
import os
import select
import signal
import struct
import subprocess
import time
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

from daemon.model.storage.database import LEASE_S
from daemon.postgres.first_process import TICK_S, StopSignal, end_container, has_ended
from daemon.postgres.runtime import PYTHON

#: the rest of the lease is for a guard that is late, and for the kill.
PROOF_S = LEASE_S - 1.5
#: a server that cannot write harms nobody, and Patroni's loop may wait for several timeouts in a row.
SILENCE_S = 2 * LEASE_S
STOP_S = 120.0
#: asks Patroni's process for a checkpoint, and then to stop.
STOP_SIGNAL = signal.SIGUSR1
_MESSAGE = struct.Struct("=Bd")


class News(IntEnum):
    ALIVE = 0
    PROOF = 1
    DIVERGED = 2


def now() -> float:
    """A clock that all processes share, and that goes on while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def report(pipe: int, news: News, at: float) -> None:
    os.write(pipe, _MESSAGE.pack(news, at))


@dataclass
class Guard:
    """What it knows, and what follows from that. Pure."""

    alive_at: float
    proved_at: float = -math.inf
    stop_at: float = math.inf
    has_diverged: bool = False

    def hear(self, news: News, at: float) -> None:
        match news:
            case News.ALIVE:
                self.alive_at = at
            case News.PROOF:
                self.proved_at = max(self.proved_at, at)
            case News.DIVERGED:
                self.has_diverged = True

    def objection(self, at: float, *, is_writable: bool) -> str:
        """Why the container must end now; empty: it may go on."""
        if is_writable and at - self.proved_at > PROOF_S:
            return f"Patroni has not renewed the primary's lock for {PROOF_S:g} s"
        if at - self.stop_at > STOP_S:
            return f"Patroni has not stopped within {STOP_S:g} s"
        if at < self.stop_at and at - self.alive_at > SILENCE_S:
            return f"Patroni has hung for {SILENCE_S:g} s"
        return ""


def run_patroni(data: Path, stop: StopSignal) -> None:
    """Returns once Patroni and the server have ended in order: after a stop, or else for diverged data."""
    reading, writing = os.pipe()
    command = [*PYTHON, "-m", "daemon.postgres.patroni_process", str(writing)]
    patroni = subprocess.Popen(command, pass_fds=[writing], start_new_session=True)
    guard = Guard(alive_at=now())
    while not has_ended(patroni):
        _listen(reading, guard)
        if (stop.has_come or guard.has_diverged) and guard.stop_at == math.inf:
            guard.stop_at = now()
            patroni.send_signal(STOP_SIGNAL)
        if objection := guard.objection(now(), is_writable=_is_writable(data)):
            end_container(f"{objection}; killing PostgreSQL")
    if guard.stop_at == math.inf or (data / "postmaster.pid").exists():
        end_container(f"Patroni has ended with status {patroni.returncode}; killing PostgreSQL")


def _listen(pipe: int, guard: Guard) -> None:
    if select.select([pipe], [], [], TICK_S)[0]:
        for news, at in _MESSAGE.iter_unpack(os.read(pipe, 1000 * _MESSAGE.size)):
            guard.hear(News(news), at)


def _is_writable(data: Path) -> bool:
    """A promotion removes the standby's file first. The single-user mode, without clients, has a negative id."""
    with contextlib.suppress(FileNotFoundError):
        is_server = (data / "postmaster.pid").read_bytes()[:1].isdigit()
        return is_server and not (data / "standby.signal").exists()
    return False
