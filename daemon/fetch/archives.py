"""Unpacks archives into a new folder, and nothing outside of it.

Theory: all links are made at the end. Until then there are only files and folders that we have created, so no name in
the archive can lead anywhere else. Where the links lead is checked by the agent, which looks at the whole result. Only
regular files, folders and links are unpacked. Every byte is counted when it is written, because sizes that an archive
states may be lies.
"""

import os
import struct
import tarfile
import zipfile
from contextlib import suppress
from typing import BinaryIO

from daemon.fetch.compression import CORRUPT, Damaged, Decompressed
from daemon.fetch.members import Member, Readable, tar_members, zip_members
from daemon.fetch.order import FetchError, Limits
from daemon.folders.links import DEPTH_MAX
from plugins.sizes import size

_PIECE = 1 << 20
#: what the libraries raise for damaged files. zipfile has no class of its own for a password.
_DAMAGED = (
    *(Damaged, tarfile.TarError, zipfile.BadZipFile, *CORRUPT),
    *(EOFError, ValueError, RuntimeError, OverflowError, struct.error),
)


class Unpacker:
    """Counts what is written, over all files of one artifact. `is_verified`: it has matched the job's checksum."""

    def __init__(
        self, name: str, limits: Limits, *, is_verified: bool = False, keeps_times: bool = True
    ) -> None:
        self._name = name
        self._limits = limits
        self._is_verified = is_verified
        self._keeps_times = keeps_times
        self._bytes = 0
        self._files = 0
        self._folders: set[str] = set()
        self._links: dict[str, str] = {}

    def unpack(self, file: BinaryIO, kind: str, target: str) -> None:
        """Unpack a tar or zip archive into the new folder `target`, or a packed file to the new file `target`.

        Raises: FetchError, OSError.
        """
        try:
            if kind not in ("tar", "zip"):
                self.copy(Decompressed(file, kind), target)
                return
            os.mkdir(target)
            self._folders.add(target)
            is_strict = not self._is_verified
            for member in (
                zip_members(file) if kind == "zip" else tar_members(file, needs_end_marker=is_strict)
            ):
                self._extract(member, target)
        except (*_DAMAGED, OSError) as error:
            # bz2 reports damaged data as an OSError without a number
            if isinstance(error, OSError) and error.errno is not None:
                raise
            why = str(error).partition("\n")[0] or "it is truncated"
            raise FetchError(f"{self._name} cannot be unpacked as {kind}: {why}") from None
        for path, leads_to in self._links.items():
            if not os.path.lexists(path):
                os.symlink(leads_to, path)

    def copy(self, file: Readable, target: str) -> None:
        """Write the file as it is."""
        self._write(file, target, 0o644)

    def _extract(self, member: Member, top: str) -> None:
        if member.kind == "special":
            raise FetchError(f"{self._name} contains {member.name}, which is a device or a pipe")
        self._count()
        *folders, path = self._paths(top, member.name)
        for folder in folders:
            if folder not in self._folders:
                self._count()
                self._make_folder(folder)
        if member.kind == "folder":
            self._make_folder(path)
            os.chmod(path, (member.mode & 0o777) | 0o700)
        elif member.kind == "hardlink":
            self._hardlink(path, self._paths(top, member.target)[-1])
        elif member.content is None:
            self._symlink(path, member.target)
        else:
            self._remove(path)
            self._write(member.content, path, member.mode)
            if member.mtime is not None and self._keeps_times:
                with suppress(OverflowError):
                    os.utime(path, (member.mtime, member.mtime))

    def _count(self) -> None:
        self._files += 1
        if self._files > self._limits.files:
            limit = "artifact.decompression_file_count_limit of the agent"
            raise FetchError(
                f"{self._name} contains more than {self._limits.files} files, the limit set by {limit}"
            )

    def _paths(self, top: str, name: str) -> list[str]:
        """The paths from `top` down to a member. A leading slash is dropped, as tar and unzip do."""
        parts = [part for part in name.split("/") if part not in ("", ".")]
        if ".." in parts or "\0" in name:
            raise FetchError(f"{self._name} contains {name!r}, which points outside the archive")
        if len(parts) > DEPTH_MAX:
            raise FetchError(f"{self._name} has more than {DEPTH_MAX} levels of directories")
        return ["/".join((top, *parts[:depth])) for depth in range(len(parts) + 1)]

    def _make_folder(self, path: str) -> None:
        if path not in self._folders:
            try:
                os.mkdir(path)
            except FileExistsError:
                raise self._clash(path) from None
            self._folders.add(path)

    def _clash(self, path: str) -> FetchError:
        return FetchError(
            f"{self._name} contains {os.path.basename(path)!r} both as a file and as a directory"
        )

    def _remove(self, path: str) -> None:
        """Of two members with one name, the later one counts."""
        if path in self._folders:
            raise self._clash(path)
        self._links.pop(path, None)
        with suppress(FileNotFoundError):
            os.unlink(path)

    def _symlink(self, path: str, target: str) -> None:
        if not target or "\0" in target:
            raise Damaged(f"the link {os.path.basename(path)!r} has no valid target")
        if path not in self._folders:
            self._remove(path)
            self._links[path] = target

    def _hardlink(self, path: str, source: str) -> None:
        if source in self._links:
            self._symlink(path, self._links[source])
        elif not os.path.isfile(source):
            raise FetchError(f"{self._name} contains a hard link to a file that is not in the archive")
        elif path != source:
            self._remove(path)
            os.link(source, path)

    def _write(self, content: Readable, path: str, mode: int) -> None:
        with open(path, "xb") as file:
            while piece := content.read(_PIECE):
                self._bytes += len(piece)
                if self._bytes > self._limits.unpacked_bytes:
                    most = size(self._limits.unpacked_bytes)
                    limit = "artifact.decompression_size_limit of the agent"
                    raise FetchError(
                        f"{self._name} has more than {most} when unpacked, the limit set by {limit}"
                    )
                file.write(piece)
            os.fchmod(file.fileno(), (mode & 0o777) | 0o600)
