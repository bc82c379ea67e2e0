"""The edge of the simulated world: clocks, randomness and threads of Python, and a refusal of real I/O.

Theory: production code reads time and randomness through ports, or plainly through `time`, `random`, `os` and `uuid`.
The second kind is answered here, from the process on whose behalf it is asked. Whatever would leave the memory of
this process (a socket, a file that is written, a program, a thread) raises EscapeError with its name, and fails the
seed.
"""

import contextlib
import os
import random
import sys
import threading
import time

from tests.sim.process import CURRENT

#: events of the interpreter that are real I/O; `open` only for writing.
_REFUSED = (
    "socket.", "subprocess.", "os.mkdir", "os.rename", "os.remove", "os.rmdir", "os.chmod", "os.chown", "os.fork",
    "os.posix_spawn", "os.exec", "os.symlink", "os.truncate", "shutil.", "fcntl.flock",
)  # fmt: skip
_WRITES = os.O_WRONLY | os.O_RDWR | os.O_CREAT


class EscapeError(BaseException):
    """Simulated code tried to touch the real world. No `except Exception` of it may hide that."""


class _Guard:
    """One hook for the life of this interpreter (they cannot be removed); it sleeps outside of simulations."""

    installed = False
    escapes: list | None = None

    def __call__(self, event, args):
        if self.escapes is None or CURRENT.get() is None:
            return
        if event == "open":
            if not isinstance(args[2], int) or not args[2] & _WRITES:
                return
        elif event == "sqlite3.connect":
            if "mode=memory" in str(args[0]):
                return
        elif not event.startswith(_REFUSED):
            return
        self.refuse(f"{event}{args!r:.200}")

    def refuse(self, what):
        self.escapes.append(what)
        raise EscapeError(f"simulated code touches the real world: {what}")


_guard = _Guard()


@contextlib.contextmanager
def fence(world):
    """While it is up, Python's clocks and randomness are the world's."""
    if not _Guard.installed:
        _Guard.installed = True
        sys.addaudithook(_guard)
    loop = world.loop
    real_seed = random.Random.seed

    def wall_ns():
        process = CURRENT.get()
        return process.machine.wall_ns() if process is not None else world.wall_ns(0)

    def urandom(size):
        process = CURRENT.get()
        return (process or world).random.randbytes(size)

    def seed(self, a=None, version=2):
        if a is None:
            a = (CURRENT.get() or world).random.getrandbits(64)
        real_seed(self, a, version)

    def start(thread):
        _guard.refuse(f"thread {thread.name}")

    def sleep(seconds):
        _guard.refuse(f"time.sleep({seconds})")

    swaps = [
        (time, "time", lambda: wall_ns() / 1e9),
        (time, "time_ns", wall_ns),
        (time, "monotonic", loop.time),
        (time, "monotonic_ns", lambda: int(loop.time() * 1e9)),
        (time, "sleep", sleep),
        (os, "urandom", urandom),
        (random, "_urandom", urandom),
        (random.Random, "seed", seed),
        (threading.Thread, "start", start),
        # what is imported for the first time in here is not kept for later
        (sys, "dont_write_bytecode", True),
    ]
    before = [(owner, name, getattr(owner, name)) for owner, name, _ in swaps]
    _guard.escapes = []
    for owner, name, fake in swaps:
        setattr(owner, name, fake)
    try:
        yield _guard.escapes
    finally:
        for owner, name, real in before:
            setattr(owner, name, real)
        _guard.escapes = None
