"""Follows the files in which an engine on this machine stores a container's output.

Theory: the streams of Podman, and of Docker before 23, skip lines or fall silent when the newest file is replaced, and
every other request reads it from its beginning. Docker 20.10 also drops the end of each long line, and its compressed
files. An open file can be read to its end after it was replaced. The kernel counts the replacements, so it is known
whether the file that has the name by then is the next one.
"""

import asyncio
import gzip
import os
import re
import zlib
from collections.abc import Callable
from typing import Any, Final, Self

from plugins import inotify
from plugins.docker_driver.facts import is_podman
from plugins.docker_driver.logframes import FrameError, Message
from plugins.docker_driver.logrecords import CRI, JSON, LOCAL, RECORD_BYTES_MAX, Format

#: they include the time of the first message.
_HEAD_BYTES: Final = 256


class Overtaken(Exception):
    """The engine has changed its files, so they must be opened again."""


def locate(container: dict[str, Any], info: dict[str, Any]) -> tuple[str, Format] | None:
    """From the engine's descriptions of the container and of itself. None: it has no file of its own."""
    kind = ((container.get("HostConfig") or {}).get("LogConfig") or {}).get("Type")
    path = container.get("LogPath") or ""
    if kind == "local":
        return f"{info['DockerRootDir']}/containers/{container['Id']}/local-logs/container.log", LOCAL
    if kind in ("json-file", "k8s-file") and f"/{container['Id']}/" in path:
        return path, CRI if is_podman(info) else JSON
    return None


class _Records:
    """One open file. Its methods raise OSError, and FrameError for damage."""

    def __init__(self, path: str, form: Format) -> None:
        self.file = gzip.GzipFile(path) if path.endswith(".gz") else open(path, "rb", buffering=0)  # noqa: SIM115
        self._format = form
        self._head = self._rest = b""

    def begins_by(self, stamp: str) -> bool:
        """Whether its first message has this time, or an earlier one. Only before `read_records`."""
        records, _ = self._format.split(self._read())
        self.file.seek(0)
        return bool(records) and self._format.parse(records[0]).stamp <= stamp

    def read_records(self) -> list[bytes]:
        """The next records; none at the end. Raises: Overtaken."""
        data = self._rest + self._read()
        # with `max-file` 1, Docker may empty the file, and write it again
        head = os.pread(self.file.fileno(), _HEAD_BYTES, 0)
        if not head.startswith(self._head):
            raise Overtaken
        records, size = self._format.split(data)
        self._head, self._rest = head, data[size:]
        if len(self._rest) >= RECORD_BYTES_MAX:
            raise FrameError("a record is too large")
        return records

    def _read(self) -> bytes:
        try:
            return self.file.read(RECORD_BYTES_MAX)
        except (EOFError, zlib.error) as error:
            raise FrameError(str(error)) from None


class LogFiles:
    """`skip` and `read` block; all else belongs to the event loop. `changed` is set when there may be more to read."""

    def __init__(self, path: str, form: Format, watches: inotify.Watches, changed: asyncio.Event) -> None:
        self._path = path
        self._folder, self._name = os.path.split(path)
        self._format = form
        self._watches = watches
        self._changed = changed
        self._unwatch_file: Callable[[], None] = lambda: None
        #: those that are not read to their end, the newest first.
        self._files: list[_Records] = []
        self._has_renamed = False
        #: how many files have had the name since the newest open one.
        self.successors = 0

    def __enter__(self) -> Self:
        """Raises: Overtaken, OSError."""
        self._unwatch_folder = self._watches.add(self._folder, inotify.APPEAR, self._on_name)
        try:
            for path in (self._path, *self._older_paths()):
                self._open(path)
            if self._has_renamed:
                raise Overtaken
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *about: object) -> None:
        self._unwatch_file()
        self._unwatch_folder()
        self._keep(0)

    def _older_paths(self) -> list[str]:
        """The newest first. While a file is being compressed, both forms exist."""
        pattern = re.compile(rf"{re.escape(self._name)}\.(\d+)(\.gz)?")
        matches = filter(None, map(pattern.fullmatch, sorted(os.listdir(self._folder), reverse=True)))
        names = {int(match[1]): match[0] for match in matches}
        return [os.path.join(self._folder, names[age]) for age in sorted(names)]

    def _open(self, path: str) -> None:
        try:
            self._files.append(_Records(path, self._format))
        except FileNotFoundError:
            raise Overtaken from None
        self._watches.deliver()

    def _keep(self, count: int) -> None:
        while len(self._files) > count:
            self._files.pop().file.close()

    def _on_name(self, name: str | None) -> None:
        self._has_renamed = True
        if name in (None, self._name):
            self.successors += 1 if name else 2
            self._changed.set()

    def watch(self) -> None:
        """Let the next write set `changed`. Raises: OSError."""
        self._watches.deliver()
        self._changed.clear()
        path = f"/proc/self/fd/{self._files[0].file.fileno()}"
        self._unwatch_file = self._watches.add(
            path, inotify.MODIFY | inotify.ONCE, lambda _: self._changed.set()
        )

    def advance(self) -> None:
        """Go on with the successor, after all was read. Raises: Overtaken, OSError."""
        self._unwatch_file()
        self._keep(0)
        self._open(self._path)
        if self.successors > 1:
            raise Overtaken
        self.successors = 0

    def skip(self, since: str) -> None:
        """Leave out the files that end before this time. Raises: FrameError, OSError."""
        needed = (count for count, file in enumerate(self._files, 1) if file.begins_by(since))
        self._keep(next(needed, len(self._files)))

    def read(self, since: str) -> list[Message]:
        """The next messages; none at the end. Those before `since` may be left out.

        Raises: Overtaken, FrameError, OSError.
        """
        while True:
            if records := self._files[-1].read_records():
                if self._format.parse(records[-1]).stamp >= since:
                    return [self._format.parse(record) for record in records]
            elif len(self._files) > 1:
                self._keep(len(self._files) - 1)
            else:
                return []
