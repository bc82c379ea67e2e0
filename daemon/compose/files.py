"""Reads the files that a Compose file names."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from daemon.jobspec.diagnostics import DiagnosticError, error
from daemon.jobspec.read import SIZE_MAX_BYTES, decode_text
from daemon.jobspec.source import Range, Source

#: for one project, since files can include each other many times.
READS_MAX = 2000
#: how deeply folders may be nested in a mounted folder.
_DEPTH_MAX = 32


class Files:
    """The file system. With a `root`, only what lies inside it after links are resolved."""

    def __init__(self, root: str = "") -> None:
        self._root = Path(root).resolve() if root else None
        self._reads = 0

    def _checked(self, path: str, place: Range | None) -> Path:
        self._reads += 1
        if self._reads > READS_MAX or "\0" in path:
            raise DiagnosticError(
                error(f"the project names more than {READS_MAX} files, or a name with NUL", place)
            )
        real = Path(os.path.realpath(path))
        if self._root is not None and not real.is_relative_to(self._root):
            raise DiagnosticError(error(f"{path} leads outside of the repository", place))
        return real

    def exists(self, path: str, place: Range | None) -> bool:
        """Whether there is a file or a folder. Raises: DiagnosticError."""
        return os.path.exists(self._checked(path, place))

    def data(self, path: str, place: Range | None) -> bytes:
        """The content of a regular file; more than SIZE_MAX_BYTES if it is too large. Raises: DiagnosticError."""
        real = self._checked(path, place)
        try:
            if not real.is_file():
                raise DiagnosticError(error(f"there is no file {path}", place))
            with real.open("rb") as file:
                return file.read(SIZE_MAX_BYTES + 1)
        except OSError as failure:
            raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None

    def text(self, path: str, place: Range | None) -> Source:
        """A text file. Raises: DiagnosticError."""
        source, found = decode_text(self.data(path, place), path)
        if found:
            raise DiagnosticError(*found)
        return source

    def below(self, path: str, place: Range, depth: int = 0) -> Iterator[tuple[str, bytes, bool]]:
        """A file, or those in a folder: the path below `path`, the content, and whether it is executable."""
        real = self._checked(path, place)
        if os.path.isdir(real):
            if depth > _DEPTH_MAX:
                raise DiagnosticError(
                    error(
                        f"{real} is more than {_DEPTH_MAX} folders deep in the mounted one",
                        place,
                        suggestion="remove the link that leads back to it, if there is one",
                    )
                )
            try:
                names = sorted(each.name for each in real.iterdir())
            except OSError as failure:
                raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None
            for name in names:
                for inner, data, is_program in self.below(f"{path}/{name}", place, depth + 1):
                    yield f"/{name}{inner}", data, is_program
        elif os.path.exists(real):
            yield "", self.data(path, place), bool(real.stat().st_mode & 0o100)
