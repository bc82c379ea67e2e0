"""Starts a supervisor and connects to it. Used by the agent."""

import os
import signal
import socket
from pathlib import Path

from plugins.folder import Folder
from plugins.helpers.kinds import SUPERVISOR
from plugins.helpers.spawn import spawn_detached
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.protocol import LOCK_NAME, LOG_NAME, SOCKET_NAME

TOO_OLD = (
    "the supervisor (pid %d) is of an older version, and cannot be replaced while tasks run under it; run "
    "`encamp node drain -self -enable`, then restart the agent"
)


def spawn(directory: Path) -> int:
    """Start a supervisor for a directory, and return its pid; the caller must reap it.

    If another supervisor uses the directory, the new one ends at once with status 75. Raises: OSError.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    env = {"PATH": os.environ.get("PATH", os.defpath), "PYTHONDONTWRITEBYTECODE": "1"}
    return spawn_detached(SUPERVISOR, "--dir", str(directory), log=directory / LOG_NAME, env=env)


def connect(directory: Path) -> socket.socket:
    """Connect to the supervisor of a directory.

    Raises: OSError: FileNotFoundError or ConnectionRefusedError when none is running; BlockingIOError when its queue of
    new connections is full, for example because it is stopped.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        sock.setblocking(False)
        with Folder.at(directory) as folder:
            sock.connect(folder.path_of(SOCKET_NAME))
    except BaseException:
        sock.close()
        raise
    return sock


def kill_if_witnessed(pid: int) -> bool:
    """Kill a supervisor, so that a new one adopts its tasks. False: it stays, because it has no witness."""
    stat = read_stat(pid)
    if stat is None:
        return False
    try:
        parent_command = Path(f"/proc/{stat.ppid}/cmdline").read_bytes().split(b"\0")
        if b"plugins.supervisor" not in parent_command:
            return False
        os.kill(pid, signal.SIGKILL)
    except OSError:
        return False
    return True


def pid_of(directory: Path) -> int:
    """Return the pid of the process that holds the directory's lock, for messages; 0: unknown."""
    try:
        return int((directory / LOCK_NAME).read_text() or 0)
    except OSError, ValueError:
        return 0


def last_words(directory: Path) -> str:
    """Return the last line of the supervisor's log, for messages."""
    try:
        lines = (directory / LOG_NAME).read_text(errors="replace").strip().splitlines()
    except OSError:
        return ""
    return lines[-1] if lines else ""
