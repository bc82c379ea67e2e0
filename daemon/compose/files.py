"""The file system as a project sees it: bounded reads, and a record of what was read."""

import os
from collections.abc import Callable, Iterator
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

    def __init__(self, root: str = "", is_hidden: Callable[[str], bool] = lambda path: False) -> None:
        """`is_hidden`: whether a path is a `.env` that the project's environment must not read."""
        self._is_hidden = is_hidden
        self._root = Path(root).resolve() if root else None
        self._reads = 0
        #: the real paths of the Compose files that others include.
        self.included: set[str] = set()
        #: the real paths of the files from which variables were read.
        self.env_files: set[str] = set()
        #: by the real path of such a file: the names that it assigns.
        self.assigned: dict[str, set[str]] = {}
        #: the real paths of all files that were read.
        self.read: set[str] = set()
        #: the contents of the Compose files and of those with variables, by their absolute paths.
        self.configuration: dict[str, bytes] = {}

    def _checked(self, path: str, place: Range | None) -> Path:
        self._reads += 1
        if self._reads > READS_MAX or "\0" in path:
            raise DiagnosticError(
                error(f"the project names more than {READS_MAX} files, or a name with NUL", place)
            )
        real = Path(os.path.realpath(path))
        if self._root is not None and not real.is_relative_to(self._root):
            raise DiagnosticError(error(f"{path} points outside the repository", place))
        return real

    def exists(self, path: str, place: Range | None) -> bool:
        """Whether there is a file or a folder. Raises: DiagnosticError."""
        return os.path.exists(self._checked(path, place)) and not self._is_hidden(path)

    def data(self, path: str, place: Range | None) -> bytes:
        """The content of a regular file; more than SIZE_MAX_BYTES if it is too large. Raises: DiagnosticError."""
        real = self._checked(path, place)
        if self._is_hidden(path):
            advice = "name it as the environment's `env_file` if you mean it"
            raise DiagnosticError(
                error(f"{path} is for development, so no environment reads it", place, suggestion=advice)
            )
        try:
            if not real.is_file():
                raise DiagnosticError(error(f"there is no file {path}", place))
            self.read.add(str(real))
            with real.open("rb") as file:
                return file.read(SIZE_MAX_BYTES + 1)
        except OSError as failure:
            raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None

    def text(self, path: str, place: Range | None) -> Source:
        """A text file, which becomes a part of the `configuration`. Raises: DiagnosticError."""
        data = self.data(path, place)
        source, found = decode_text(data, path)
        if found:
            raise DiagnosticError(*found)
        self.configuration[os.path.abspath(path)] = data
        return source

    def env_text(self, path: str, place: Range | None) -> Source:
        """A file with variables. Raises: DiagnosticError."""
        source = self.text(path, place)
        self.env_files.add(os.path.realpath(path))
        return source

    def noted(self, path: str, values: dict[str, str]) -> dict[str, str]:
        """Record, and return, what a file with variables assigns."""
        self.assigned.setdefault(os.path.realpath(path), set()).update(values)
        return values

    def below(
        self, path: str, place: Range, depth: int = 0
    ) -> Iterator[tuple[str, bytes | None, os.stat_result]]:
        """A file, or a folder and all in it: the path below `path`, the content (None for a folder), and its status."""
        real = self._checked(path, place)
        if os.path.isdir(real):
            if depth > _DEPTH_MAX:
                raise DiagnosticError(
                    error(
                        f"{real} is more than {_DEPTH_MAX} folders deep in the mounted one",
                        place,
                        suggestion="remove the link that points back to it, if there is one",
                    )
                )
            try:
                names = sorted(each.name for each in real.iterdir())
            except OSError as failure:
                raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None
            yield "", None, real.stat()
            for name in names:
                for inner, data, facts in self.below(f"{path}/{name}", place, depth + 1):
                    yield f"/{name}{inner}", data, facts
        elif os.path.exists(real):
            yield "", self.data(path, place), real.stat()
