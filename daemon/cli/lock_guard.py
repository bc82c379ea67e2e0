"""The process that owns all processes of a command under `encamp var lock`, and the handle to it.

Theory: the guard starts the command and is a subreaper, so every process that the command starts stays its descendant,
whatever session or process group it moves to. The guard exits only when it has no descendant left. It ends them when
the command's first process has exited, when the lock's deadline has passed, and when `var lock` closes their socket or
is killed. The command stays in the process group of `var lock`, so it keeps the terminal. The guard leaves that group,
so that a signal to the group does not end it. It leaves the session as well: a parent in another group of the same
session would keep the group from being orphaned, and the command's exit would then make the kernel send SIGHUP to all
of the group, if any member is stopped.
"""

import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

import psutil

from plugins import syscalls
from plugins.python_command import python_command

#: how long processes have between SIGTERM and SIGKILL.
KILL_S = 5.0
#: the signals that `var lock` passes on to the command.
FORWARDED = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT, signal.SIGQUIT)
#: from `var lock` to the guard: the lock's deadline, and a signal for all processes or 0.
_ORDER = struct.Struct("dB")
_POLL_S = 0.02


def now_s() -> float:
    """The clock of deadlines. It runs while the machine is suspended, as the lock's time on the servers does."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Outcome(NamedTuple):
    """How the command has ended."""

    #: of its first process; negative: the signal that ended it.
    code: int = 0
    #: why it did not start, or was stopped; "": it ended by itself.
    problem: str = ""
    #: it left processes behind, which were ended.
    had_leftovers: bool = False


class Guard:
    """Starts a command under a guard. `close` must be called."""

    def __init__(self, line: Sequence[str], deadline_s: float) -> None:
        self._others = psutil.Process().children()
        # if the guard itself is killed, its descendants come to this process
        syscalls.become_subreaper()
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            words = python_command(__name__, str(theirs.fileno()), repr(deadline_s), *line)
            self._process = subprocess.Popen(words, pass_fds=[theirs.fileno()])

    @property
    def is_running(self) -> bool:
        """Whether the guard still runs."""
        return self._process.poll() is None

    def send(self, deadline_s: float, number: int = 0) -> None:
        """Move the deadline, and send a signal to all processes of the command."""
        # a guard that has just exited needs nothing more
        with suppress(OSError):
            self._socket.send(_ORDER.pack(deadline_s, number), socket.MSG_DONTWAIT)

    def close(self) -> Outcome | None:
        """End what still runs of the command. None: some of its processes could not be ended."""
        try:
            with self._socket:
                self._socket.shutdown(socket.SHUT_WR)
                self._process.wait(3 * KILL_S)
                if report := self._report():
                    return Outcome(*json.loads(report))
            killed = Outcome(
                problem="the process that guards the command was killed, so the command was killed, too"
            )
            return killed if self._kill_orphans() else None
        except subprocess.TimeoutExpired:
            return None
        finally:
            syscalls.become_subreaper(enabled=False)

    def _report(self) -> bytes:
        try:
            return self._socket.recv(65536, socket.MSG_DONTWAIT)
        except ConnectionResetError:
            # this says, once, that the guard has left an order unread
            return self._report()

    def _kill_orphans(self) -> bool:
        until_s = now_s() + KILL_S
        while orphans := [each for each in psutil.Process().children() if each not in self._others]:
            # their children become orphans in turn
            _send(signal.SIGKILL, orphans)
            psutil.wait_procs(orphans, timeout=_POLL_S)
            if now_s() > until_s:
                return False
        return True


def _send(number: int, processes: Collection[psutil.Process] | None = None) -> None:
    """Send a signal to these processes, or to all descendants."""
    for each in psutil.Process().children(recursive=True) if processes is None else processes:
        with suppress(psutil.Error):
            each.send_signal(number)


class _Tree:
    """The command's processes, in the guard."""

    def __init__(self, line: Sequence[str]) -> None:
        """Raises: OSError."""
        self.first = subprocess.Popen(line, preexec_fn=_reset_signals)

    def reap(self) -> bool:
        """Collect the processes that have exited. Returns whether any still runs."""
        try:
            while (found := os.waitpid(-1, os.WNOHANG))[0]:
                if found[0] == self.first.pid:
                    self.first.returncode = os.waitstatus_to_exitcode(found[1])
        except ChildProcessError:
            return False
        return True

    def end(self) -> None:
        """Return when no process is left."""
        kill_at_s = now_s() + KILL_S
        if self.reap():
            _send(signal.SIGTERM)
            # Ctrl-Z may have stopped them
            _send(signal.SIGCONT)
        while self.reap():
            if now_s() >= kill_at_s:
                _send(signal.SIGKILL)
            time.sleep(_POLL_S)


def _reset_signals() -> None:
    """Let the command get the signals that are passed on, also in the background of a script. `nohup` still holds."""
    for number in FORWARDED:
        if number != signal.SIGHUP:
            signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    syscalls.die_with_parent()


def _watch(tree: _Tree, orders: socket.socket, deadline_s: float) -> Outcome:
    """Pass signals on until the command has to end."""
    exited = syscalls.pidfd_open(tree.first.pid)
    is_signalled = False
    while tree.reap() and tree.first.returncode is None:
        ready, _, _ = select.select(
            [orders.fileno(), exited], [], [], min(1.0, max(0.0, deadline_s - now_s()))
        )
        if orders.fileno() in ready:
            if not (order := orders.recv(_ORDER.size)):
                return Outcome(problem="the command was stopped")
            deadline_s, number = _ORDER.unpack(order)
            if number:
                is_signalled = True
                _send(number)
        elif not ready and now_s() >= deadline_s:
            return Outcome(problem="the lock was not renewed within its ttl, so the command was stopped")
    return Outcome(code=tree.first.returncode or 0, had_leftovers=tree.reap() and not is_signalled)


def main(fd: str, deadline_s: str, *line: str) -> None:
    """The guard. It inherits the signal mask of `var lock`, which blocks the forwarded signals."""
    with socket.socket(fileno=int(fd)) as orders:
        syscalls.become_subreaper()
        try:
            tree = _Tree(line)
        except OSError as error:
            outcome = Outcome(problem=f"cannot run {line[0]!r}: {error.strerror}")
        else:
            try:
                os.setsid()
                outcome = _watch(tree, orders, float(deadline_s))
            finally:
                tree.end()
        # `var lock` may have been killed
        with suppress(OSError):
            orders.send(json.dumps(outcome).encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
