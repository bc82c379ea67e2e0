"""Starts a supervisor and connects to it. Used by the agent; without asyncio.

The new process gets its own session and inherits no file descriptors, so that it survives the agent. Its environment
contains only what Python needs to find this package, because the agent's environment must never get into tasks.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from pathlib import Path

import plugins
from plugins.python_command import python_command
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.protocol import LOCK_NAME, LOG_NAME, SOCKET_NAME

_LOG_MAX_BYTES = 1024 * 1024
TOO_OLD = (
    "the supervisor (pid %d) is of an older version, and cannot be replaced while tasks run under it; run "
    "`encamp node drain -self -enable`, then restart the agent"
)


def spawn(directory: Path) -> int:
    """Start a supervisor for a directory, and return its pid; the caller must reap it.

    If another supervisor uses the directory, the new one ends at once with status 75. Raises: OSError.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    log = directory / LOG_NAME
    if log.exists() and log.stat().st_size > _LOG_MAX_BYTES:
        log.replace(log.with_suffix(".log.old"))
    argv = python_command("plugins.supervisor", "--dir", str(directory), site_packages=False)
    env = {
        "PATH": os.environ.get("PATH", os.defpath),
        "PYTHONPATH": str(Path(plugins.__file__).parent.parent),
        "PYTHONUTF8": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    errors = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
    try:
        # not posix_spawn, which cannot start a session in some builds of Python
        process = subprocess.Popen(
            argv,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=errors,
            start_new_session=True,
        )
    finally:
        os.close(errors)
    process.returncode = 0  # keeps `subprocess` from reaping it, and from warning that it still runs
    return process.pid


def connect(directory: Path) -> socket.socket:
    """Connect to the supervisor of a directory.

    Raises: OSError: FileNotFoundError or ConnectionRefusedError when none is running; BlockingIOError when its queue of
    new connections is full, for example because it is stopped.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        sock.setblocking(False)
        # through the descriptor of the directory, because the path of a socket may have at most 107 bytes
        base = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            sock.connect(f"/proc/self/fd/{base}/{SOCKET_NAME}")
        finally:
            os.close(base)
    except BaseException:
        sock.close()
        raise
    return sock


def kill_if_witnessed(pid: int) -> bool:
    """Kill a supervisor, so that a new one adopts its tasks. False: it stays, because it has no witness."""
    stat = read_stat(pid)
    try:
        if stat is None or b"plugins.supervisor" not in Path(f"/proc/{stat.ppid}/cmdline").read_bytes().split(
            b"\0"
        ):
            return False
        os.kill(pid, signal.SIGKILL)
    except OSError:
        return False
    return True


def pid_of(directory: Path) -> int:
    """Return the pid of the process that holds the directory's lock, for messages; 0: unknown."""
    try:
        return int((directory / LOCK_NAME).read_text() or 0)
    except (OSError, ValueError):
        return 0


def last_words(directory: Path) -> str:
    """Return the last line of the supervisor's log, for messages."""
    try:
        lines = (directory / LOG_NAME).read_text(errors="replace").strip().splitlines()
    except OSError:
        return ""
    return lines[-1] if lines else ""
