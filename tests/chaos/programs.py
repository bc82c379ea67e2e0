"""Runs programs and waits, always with a deadline."""

from __future__ import annotations

import shlex
import subprocess
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")


class Failure(Exception):
    """A command has failed, or something that a step needs did not happen."""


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
        raise Failure(f"`{line}` exited with {done.returncode}: {output}")
    return done.stdout


def at_once(work: Callable[[T], object], items: Iterable[T]) -> None:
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


def retry(attempt: Callable[[], T], limit_s: float) -> T:
    """The result of the first attempt that succeeds. Raises: the last Failure."""
    deadline_s = time.monotonic() + limit_s
    while True:
        try:
            return attempt()
        except Failure:
            if time.monotonic() > deadline_s:
                raise
        pause(1)
