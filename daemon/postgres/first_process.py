"""The duties of a container's first process: its signals, its orphans, its environment and its last words."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

#: how often a wait looks at what it waits for.
TICK_S = 0.1
#: meant for the user's clients, they would lead the members' own connections astray.
_MISLEADING = (
    *("PGPASSWORD", "PGHOSTADDR", "PGSERVICE", "PGOPTIONS", "PGSSLMODE", "PGTARGETSESSIONATTRS"),
    *("PGREQUIREAUTH", "PGCHANNELBINDING", "PATRONI_"),
)


class StopSignal:
    """Whether the container was asked to stop."""

    def __init__(self) -> None:
        self.has_come = False
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._note)

    def _note(self, *_: object) -> None:
        self.has_come = True


def has_ended(child: subprocess.Popen[bytes]) -> bool:
    """Reaps all other processes that have ended, too."""
    with contextlib.suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if ended.si_pid == child.pid:
                break
            os.waitpid(ended.si_pid, 0)
    return child.poll() is not None


def restore_locale() -> None:
    """Take back the LC_CTYPE that Python sets if it cannot load the image's locale. initdb would use it."""
    original = Path("/proc/self/environ").read_bytes().split(b"\0")
    os.environ.pop("LC_CTYPE", None)
    for entry in original:
        name, _, value = entry.partition(b"=")
        if name == b"LC_CTYPE":
            os.environb[name] = value


def forget_client_variables() -> None:
    for name in list(os.environ):
        if name.startswith(_MISLEADING):
            del os.environ[name]


def log_line(text: str) -> None:
    print(f"encamp: {text}", file=sys.stderr, flush=True)


def end_container(reason: str) -> NoReturn:
    """Exit at once, also if nobody reads the log. The kernel then kills every process of the container."""
    try:
        os.set_blocking(sys.stderr.fileno(), False)
        log_line(reason)
    finally:
        os._exit(1)
