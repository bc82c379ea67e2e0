"""Unpacks archives into a new folder, and nothing outside of it.

Theory: all links are made at the end. Until then there are only files and folders that we have created, so no name in
the archive can lead anywhere else. Where the links lead is checked by the agent, which looks at the whole result. Only
regular files, folders and links are unpacked. Every byte is counted when it is written, because sizes that an archive
states may be lies.
"""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import stat
import sys
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from contextlib import suppress
from typing import BinaryIO, cast

from daemon.fetch.order import FetchError, Limits, size

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

_PIECE = 1 << 20
_LINK_MAX = 4096
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
_PACKED: dict[str, Callable[[BinaryIO], object]] = {
    "gz": lambda file: gzip.GzipFile(fileobj=file),
    "bz2": bz2.BZ2File,
    "xz": lzma.LZMAFile,
    "zst": zstd.ZstdFile,
}
#: what the libraries raise for damaged files. zipfile has no class of its own for a password.
_DAMAGED = (
    *(tarfile.TarError, zipfile.BadZipFile, lzma.LZMAError, zlib.error, zstd.ZstdError),
    *(EOFError, ValueError, RuntimeError, NotImplementedError, UnicodeError),
)


class Unpacker:
    """Counts what is written, over all files of one artifact."""

    def __init__(self, name: str, limits: Limits) -> None:
        self._name = name
        self._limits = limits
        self._bytes = 0
        self._files = 0
        self._links: dict[str, str] = {}

    def unpack(self, file: BinaryIO, kind: str, target: str) -> None:
        """Unpack a tar or zip archive into the new folder `target`, or a packed file to the new file `target`.

        Raises: FetchError, OSError.
        """
        try:
            if kind in _PACKED:
                with cast(BinaryIO, _PACKED[kind](file)) as packed:
                    self._write(packed, target, 0o644)
                return
            os.mkdir(target)
            if kind == "zip":
                self._zip(file, target)
            else:
                self._tar(file, target)
        except _DAMAGED as error:
            why = str(error).partition("\n")[0] or type(error).__name__
            raise FetchError(f"{self._name} cannot be unpacked as {kind}: {why}") from None
        except OSError as error:
            if error.errno is not None:
                raise
            # gzip and bz2 report damaged data this way
            raise FetchError(f"{self._name} cannot be unpacked as {kind}: {error}") from None
        for path, leads_to in self._links.items():
            if not os.path.lexists(path):
                os.symlink(leads_to, path)

    def copy(self, file: BinaryIO, target: str) -> None:
        """Write the file as it is."""
        self._write(file, target, 0o644)

    def _tar(self, file: BinaryIO, top: str) -> None:
        is_zstd = file.read(len(_ZSTD_MAGIC)) == _ZSTD_MAGIC
        file.seek(0)
        with tarfile.open(fileobj=zstd.ZstdFile(file) if is_zstd else file, mode="r:*") as archive:
            for member in archive:
                path = self._place(top, member.name)
                if member.isdir():
                    self._folder(path, member.mode)
                elif member.issym():
                    self._links[path] = member.linkname
                elif member.islnk():
                    self._same(path, self._place(top, member.linkname))
                elif member.isreg():
                    content = archive.extractfile(member)
                    assert content is not None
                    self._write(cast(BinaryIO, content), path, member.mode)
                    with suppress(OverflowError):
                        os.utime(path, (member.mtime, member.mtime))
                else:
                    raise FetchError(f"{self._name} contains {member.name}, which is a device or a pipe")
                # the library remembers every member that it has read
                archive.members.clear()  # type: ignore[attr-defined]

    def _zip(self, file: BinaryIO, top: str) -> None:
        with zipfile.ZipFile(file) as archive:
            for member in archive.infolist():
                path, mode = self._place(top, member.filename), member.external_attr >> 16
                if member.is_dir():
                    self._folder(path, mode or 0o755)
                    continue
                with archive.open(member) as content:
                    if stat.S_ISLNK(mode):
                        self._links[path] = os.fsdecode(content.read(_LINK_MAX))
                    elif stat.S_IFMT(mode) in (0, stat.S_IFREG):
                        self._write(cast(BinaryIO, content), path, mode or 0o644)
                    else:
                        raise FetchError(
                            f"{self._name} contains {member.filename}, which is a device or a pipe"
                        )

    def _place(self, top: str, name: str) -> str:
        """Where a member is written. The folders above it are created."""
        self._files += 1
        if self._files > self._limits.files:
            limit = "artifact.decompression_file_count_limit of the agent"
            raise FetchError(
                f"{self._name} contains more than {self._limits.files} files, which {limit} allows"
            )
        parts = [part for part in name.split("/") if part not in ("", ".")]
        if name.startswith("/") or ".." in parts or "\0" in name:
            raise FetchError(f"{self._name} contains {name!r}, which leads out of the archive")
        path = "/".join((top, *parts))
        os.makedirs("/".join((top, *parts[:-1])), exist_ok=True)
        return path

    @staticmethod
    def _folder(path: str, mode: int) -> None:
        os.makedirs(path, exist_ok=True)
        os.chmod(path, (mode & 0o777) | 0o700)

    def _same(self, path: str, source: str) -> None:
        """A second name of a file in the archive."""
        if not os.path.isfile(source):
            raise FetchError(f"{self._name} contains a second name for a file that is not in it")
        if path != source:
            with suppress(FileNotFoundError):
                os.unlink(path)
            os.link(source, path)

    def _write(self, content: BinaryIO, path: str, mode: int) -> None:
        with suppress(FileNotFoundError):
            os.unlink(path)
        with open(path, "xb") as file:
            while piece := content.read(_PIECE):
                self._bytes += len(piece)
                if self._bytes > self._limits.unpacked_bytes:
                    most = size(self._limits.unpacked_bytes)
                    limit = "artifact.decompression_size_limit of the agent"
                    raise FetchError(f"{self._name} has more than {most} when unpacked, which {limit} allows")
                file.write(piece)
            os.fchmod(file.fileno(), (mode & 0o777) | 0o600)
