"""Reads data from a pipe without removing it, with tee(2).

The supervisor imports this module: keep it small.
"""

from __future__ import annotations

import os

from plugins import syscalls


def peek(pipe: int, count_max: int) -> bytes:
    """Return the next bytes in a pipe, up to 64 KiB; b"" at the end of file. Raises: BlockingIOError when the pipe is
    empty."""
    read, write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
    try:
        count = syscalls.tee(pipe, write, count_max)
        return os.read(read, count) if count else b""
    finally:
        os.close(read)
        os.close(write)
