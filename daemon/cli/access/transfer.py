"""This machine's end of a copy."""

import os
import time
from collections.abc import Callable, Iterator

from daemon.api.task_access import END_OF_DATA
from daemon.cli.connection.session import StreamPort
from daemon.cli.terminal.meter import Meter
from daemon.copying.receiver import receive
from daemon.copying.records import Omitted
from daemon.copying.sender import send
from daemon.copying.side import Side, shown
from daemon.model.errors import EncampError, Unavailable
from daemon.model.wording import many
from daemon.rpc.frame_size import LARGE_CHUNK_BYTES, FrameSize
from plugins.sizes import size


class Progress(Side):
    """Counts what is copied, and shows it."""

    def __init__(self, meter: Meter, warn: Callable[[str], None]) -> None:
        self.files = 0
        self.copied_bytes = 0
        self.failures = 0
        self._announced_bytes = 0
        self._meter = meter
        self._warn = warn
        self._began_s = time.monotonic()

    def on_file(self, size: int) -> None:
        self.files += 1
        self._announced_bytes += size
        self._show()

    def on_bytes(self, count: int) -> None:
        self.copied_bytes += count
        self._show()

    def _show(self) -> None:
        if not self._meter.is_due:
            return
        rest = f"of {size(self._announced_bytes)}" if self.files == 1 else f"in {many(self.files, 'file')}"
        rate = self.copied_bytes / (time.monotonic() - self._began_s)
        self._meter.show(f"{size(self.copied_bytes)} {rest}, {size(rate)}/s")

    def on_omitted(self, path: bytes, omitted: Omitted) -> None:
        self.failures += omitted.is_failure
        self._meter.clear()
        self._warn(f"{shown(path)} is not copied: {omitted.reason}")


def upload(stream: StreamPort, source: str, progress: Progress) -> None:
    """Returns when the task has all files. Raises: CopyError, EncampError."""
    frame_size = FrameSize(time.monotonic())
    try:
        for chunk in send(os.fsencode(source), progress, LARGE_CHUNK_BYTES):
            for start in range(0, len(chunk), frame_size.limit):
                stream.send(chunk[start : start + frame_size.limit])
            frame_size.count(len(chunk), time.monotonic())
    except EncampError:
        _await_end(stream)
        raise
    # the task's end stops by itself after the last record
    _await_end(stream)


def download(stream: StreamPort, destination: str, name: str, progress: Progress) -> None:
    """Raises: CopyError, EncampError."""
    receive(_frames(stream), os.fsencode(destination), os.fsencode(name), progress)


def _frames(stream: StreamPort) -> Iterator[bytes]:
    while frame := stream.recv():
        yield frame
    # the data is incomplete, and the node says why
    _await_end(stream)


def _await_end(stream: StreamPort) -> None:
    while (frame := stream.recv()) is not None:
        if frame != END_OF_DATA:
            raise Unavailable("the node has sent data after its end")
