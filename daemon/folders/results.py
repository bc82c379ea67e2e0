"""Writes the results of a batch job into one folder.

Theory: a result is a tar archive from a task, so it is not trusted: only files and folders are written, and no link is
followed. If two inputs have written the same path, the one with the lower number gets it, in whatever order they
arrive. The other file goes below `CONFLICTS`. So fetching the results again changes nothing.
"""

from __future__ import annotations

import os
import shutil
import stat
import tarfile
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import IO, NamedTuple

from . import FolderError
from .links import DEPTH_MAX

CONFLICTS = "encamp-conflicts"
_PARTIAL = ".encamp-partial-"


class Origin(NamedTuple):
    """The input that has written a file."""

    number: int
    input: str


class Conflict(NamedTuple):
    """`path` was taken, by the file of `winner` if that is known. The file of `loser` is at `kept_as`."""

    path: str
    loser: Origin
    winner: Origin | None
    kept_as: str

    def __str__(self) -> str:
        taken = (
            f"was also written by {self.winner.input!r}"
            if self.winner
            else "is blocked by a file, folder or link"
        )
        return f"{self.path!r} of {self.loser.input!r} {taken}; it is kept as {self.kept_as!r}"


class OutputFolder:
    """Files from before are replaced, as the program itself would do."""

    def __init__(self, path: str) -> None:
        self._root = Path(path)
        #: by inode, because a file system may treat two spellings as one name.
        self._origins: dict[int, Origin] = {}
        self.conflicts: list[Conflict] = []

    @property
    def files(self) -> int:
        return len(self._origins)

    def add(self, origin: Origin, archive: IO[bytes]) -> None:
        """Raises: FolderError, OSError."""
        self._root.mkdir(parents=True, exist_ok=True)
        try:
            with tarfile.open(fileobj=archive, mode="r|") as members:
                for member in members:
                    names = _names_of(member)
                    if member.isdir():
                        self._make_folders(names)
                    else:
                        self._write(origin, names, member, members.extractfile(member))
        except (tarfile.TarError, ValueError, OverflowError, RecursionError) as error:
            raise FolderError(f"the result of {origin.input!r} is damaged: {error}") from None

    def _write(
        self, origin: Origin, names: tuple[str, ...], member: tarfile.TarInfo, content: IO[bytes] | None
    ) -> None:
        assert content is not None
        descriptor, partial = tempfile.mkstemp(prefix=_PARTIAL, dir=self._root)
        try:
            with open(descriptor, "wb") as file:
                shutil.copyfileobj(content, file)
            os.chmod(partial, (0o777 if member.mode & 0o100 else 0o666) & self._root.stat().st_mode)
            inode = os.stat(partial).st_ino
            self._place(Path(partial), origin, names)
            self._origins[inode] = origin
        finally:
            with suppress(FileNotFoundError):
                os.unlink(partial)

    def _place(self, file: Path, origin: Origin, names: tuple[str, ...]) -> None:
        target = self._root.joinpath(*names)
        if names[0].casefold() == CONFLICTS or not self._make_folders(names[:-1]) or _is_folder(target):
            self._set_aside(file, names, origin, None)
            return
        other = self._origins.get(target.lstat().st_ino) if os.path.lexists(target) else None
        if other is not None and other.number <= origin.number:
            self._set_aside(file, names, origin, other)
            return
        if other is not None:
            self._set_aside(target, names, other, origin)
        os.replace(file, target)

    def _set_aside(self, file: Path, names: tuple[str, ...], loser: Origin, winner: Origin | None) -> None:
        aside = (CONFLICTS, str(loser.number), *names)
        target = self._root.joinpath(*aside)
        if not self._make_folders(aside[:-1]) or (target.exists() and target.lstat().st_ino in self._origins):
            raise FolderError(f"{'/'.join(names)!r} of {loser.input!r} has no place; move {target} away")
        os.replace(file, target)
        self.conflicts.append(Conflict("/".join(names), loser, winner, "/".join(aside)))

    def _make_folders(self, names: tuple[str, ...]) -> bool:
        """False if a file or a link is in the way."""
        path = self._root
        for name in names:
            path /= name
            with suppress(FileExistsError):
                path.mkdir()
            if not _is_folder(path):
                return False
        return True


def _is_folder(path: Path) -> bool:
    return os.path.lexists(path) and stat.S_ISDIR(path.lstat().st_mode)


def _names_of(member: tarfile.TarInfo) -> tuple[str, ...]:
    """Raises: ValueError."""
    names = tuple(member.name.split("/"))
    # on Windows, a backslash or a drive would make one name a path
    is_plain = all(name not in ("", "..") and Path(name).name == name for name in names)
    if not is_plain or len(names) > DEPTH_MAX:
        raise ValueError(f"it has the path {member.name[:200]!r}")
    if member.type not in (tarfile.REGTYPE, tarfile.DIRTYPE) or member.issparse():
        raise ValueError(f"{member.name[:200]!r} is neither a plain file nor a folder")
    return names
