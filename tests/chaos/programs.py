"""Runs programs and waits, always with a deadline."""

import re
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_CRASH = re.compile("Traceback|internal error|This is a bug")


class Failure(Exception):
    """A command has failed, or something that a step needs did not happen."""


class Refusal(Failure):
    """A command has ended with an error message, which is a correct outcome while something else goes on."""


class Crash(Failure):
    """A command has ended with a bug's message, or by a signal that no shutdown or power loss sends."""


class Skipped(Exception):
    """An action needs what this computer, or the judged version of encamp, does not have."""


def run(*words: str | Path, prefix: Iterable[str] = (), stdin: str = "", timeout_s: float = 120) -> str:
    """The standard output of a program. `prefix`: a wrapper, which errors do not name. Raises: Failure."""
    line = shlex.join(map(str, words))
    try:
        done = subprocess.run(
            [*prefix, *words],
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout_s,
        )
    except subprocess.TimeoutExpired:
        raise Failure(f"`{line}` did not end within {timeout_s:g} s") from None
    if done.returncode != 0:
        output = (done.stdout + done.stderr).strip()[-800:]
        has_died = done.returncode < 0 and -done.returncode not in (signal.SIGKILL, signal.SIGTERM)
        kind = Crash if has_died or _CRASH.search(done.stderr) else Refusal
        raise kind(f"`{line}` exited with {done.returncode}: {output}")
    return done.stdout


def at_once[T](work: Callable[[T], object], items: Iterable[T]) -> None:
    """Call `work` with each item, each in a thread."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, items))


def pause(seconds: float) -> None:
    # sleep: how long a fault lasts, or the clients watch, is part of a round
    time.sleep(seconds)


def wait_until(condition: Callable[[], object], limit_s: float) -> bool:
    """Whether the condition became true in time."""
    deadline_s = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        pause(0.5)
    return True


def expect(what: str, condition: Callable[[], object]) -> None:
    """Wait for the effect of a command, longer than any fault beside it lasts. Raises: Failure."""
    if not wait_until(condition, 300):
        raise Failure(f"waited 5 minutes for {what}")


def retry[T](attempt: Callable[[], T], limit_s: float) -> T:
    """The result of the first attempt that succeeds. Raises: Failure, at once for a crash."""
    deadline_s = time.monotonic() + limit_s
    while True:
        try:
            return attempt()
        except Failure as failure:
            if time.monotonic() > deadline_s or isinstance(failure, Crash):
                raise Failure(str(failure)) from None
        pause(1)
