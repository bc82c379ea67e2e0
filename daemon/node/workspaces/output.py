"""A task's output folder, and the tar archive that is made of it. Blocking.

Theory: the folder is in the task's `private` directory, which the task itself cannot change. The archive is never
written to the disk: it is produced once for its digest, and again for sending it.
"""

import hashlib
import io
import stat
import tarfile
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

from daemon.folders.links import DEPTH_MAX
from daemon.folders.parts import ENTRIES_MAX, Joined
from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Blob
from daemon.node.disk.layout import AllocLayout
from plugins.folder import Folder

RESULT_BYTES_MAX = 64 << 30
_NAME = "output"
_READ_BYTES = 1 << 20


class Output:
    """Its methods raise OSError, and InvalidInput for what cannot be a result."""

    def __init__(self, layout: AllocLayout, task: str) -> None:
        self._layout = layout
        self._task = task

    def _private(self) -> Folder:
        with Folder.at(self._layout.root) as root:
            return root.reach((self._task, "private"))

    def create(self) -> Path:
        """An empty one. Any user may write to it, because an image chooses its own."""
        self.remove()
        with self._private() as private:
            private.make(_NAME, 0o777).close()
        return self._layout.task(self._task) / "private" / _NAME

    def remove(self) -> None:
        with suppress(FileNotFoundError), self._private() as private:
            private.remove(_NAME)

    def blob(self) -> Blob | None:
        """None if the task has written nothing."""
        with self._private() as private, private.folder(_NAME) as folder:
            if not folder.names():
                return None
        hasher = hashlib.sha256()
        size = 0
        for content in self._archive():
            hasher.update(content)
            size += len(content)
            if size > RESULT_BYTES_MAX:
                raise InvalidInput(f"it has more than {RESULT_BYTES_MAX >> 30} GiB")
        return Blob(digest=f"sha256:{hasher.hexdigest()}", size=size)

    def open(self) -> io.BufferedReader:
        return io.BufferedReader(Joined(self._archive()))

    def _archive(self) -> Iterator[bytes]:
        # with the allocation's id, two equal outputs are two blobs, and each can go with its allocation
        yield tarfile.TarInfo.create_pax_global_header({"comment": self._layout.root.name})
        with self._private() as private, private.folder(_NAME) as folder:
            yield from _members(folder, (), count(1))
        yield bytes(2 * tarfile.BLOCKSIZE)


def _members(folder: Folder, above: tuple[str, ...], numbers: Iterator[int]) -> Iterator[bytes]:
    for name in sorted(folder.names()):
        names = (*above, name)
        if next(numbers) > ENTRIES_MAX or len(names) > DEPTH_MAX:
            raise InvalidInput(f"it has more than {ENTRIES_MAX:,} files, or {DEPTH_MAX} levels of folders")
        facts = folder.look(name)
        info = tarfile.TarInfo("/".join(names))
        info.mode = stat.S_IMODE(facts.st_mode) & 0o777
        if stat.S_ISDIR(facts.st_mode):
            info.type = tarfile.DIRTYPE
            yield _header(info)
            with folder.folder(name) as inner:
                yield from _members(inner, names, numbers)
        elif stat.S_ISREG(facts.st_mode):
            info.size = facts.st_size
            yield _header(info)
            with open(folder.file(name), "rb", buffering=0) as file:
                while content := file.read(_READ_BYTES):
                    yield content
            yield bytes(-info.size % tarfile.BLOCKSIZE)
        else:
            raise InvalidInput(f"{info.name!r} is a link or a special file; write only files and folders")


def _header(info: tarfile.TarInfo) -> bytes:
    return info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
