"""Sends files of an allocation to users: the whole file, a part of it, or new data as it is written."""

import asyncio
import os
import re
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api.alloc_files import FileFrame, FileInfo
from daemon.model.base import encode
from daemon.model.errors import InvalidInput
from daemon.node.disk.contain import open_file, stat_path
from daemon.node.ports import ServerStream

CHUNK_BYTES = 64 * 1024
#: seconds between two checks for new data.
POLL_S = 0.2
#: a file is text if its first bytes have none of these.
_BINARY = re.compile(rb"[\x00-\x08\x0b\x0e-\x1a\x1c-\x1f]")
_SNIFFED_BYTES = 512


def start_offset(offset: int, origin: str, size: int) -> int:
    """The offset of the first byte to send. Raises InvalidInput."""
    if offset < 0:
        raise InvalidInput(f"offset must not be negative, it is {offset}")
    if origin == "start":
        return min(offset, size)
    if origin == "end":
        return max(0, size - offset)
    raise InvalidInput(f"origin must be start or end, it is {origin!r}")


async def stream_file(
    root: Path,
    path: str,
    stream: ServerStream,
    *,
    offset: int,
    origin: str,
    limit: int,
    follow: bool,
    ended: Callable[[], bool],
    framed: bool = False,
) -> None:
    """Send a file's bytes from `offset` on. With `follow`, the stream ends when `ended()` is true and all data is
    sent. `framed`: see FileFrame."""
    with ExitStack() as held:
        fd = await in_thread(_hold, held, root, path)
        at = start_offset(offset, origin, os.fstat(fd).st_size)
        left = limit if limit > 0 else None
        if framed:
            await stream.send(b"")
        while left is None or left > 0:
            is_over = ended()
            size = CHUNK_BYTES if left is None else min(left, CHUNK_BYTES)
            data = await in_thread(os.pread, fd, size, at)
            if data:
                at += len(data)
                await stream.send(encode(FileFrame(data=data, file=path, offset=at)) if framed else data)
                left = None if left is None else left - len(data)
                continue
            if not follow or is_over:
                return
            facts = os.fstat(fd)
            if framed and not facts.st_nlink and facts.st_size <= at:
                await stream.send(encode(FileFrame(file=path, offset=at, file_event="file deleted")))
                return
            if facts.st_size < at:
                at = 0  # the file was truncated; new data starts at its beginning
                if framed:
                    await stream.send(encode(FileFrame(file=path, file_event="file truncated")))
            await asyncio.sleep(POLL_S)


def describe(root: Path, path: str) -> FileInfo:
    """One entry, with the type of its content if it is a regular file. Blocking."""
    info = stat_path(root, path)
    if not info.file_mode.startswith("-"):
        return info
    if path.endswith(".json"):
        return replace(info, content_type="application/json")
    is_text = False
    with ExitStack() as held, suppress(InvalidInput):
        is_text = not _BINARY.search(os.pread(_hold(held, root, path), _SNIFFED_BYTES, 0))
    return replace(info, content_type="text/plain; charset=utf-8" if is_text else "application/octet-stream")


def _hold(held: ExitStack, root: Path, path: str) -> int:
    """Open the file. It is closed together with `held`."""
    fd = open_file(root, path)
    held.callback(os.close, fd)
    return fd
