"""Brings the results of a job into a local folder."""

from __future__ import annotations

import io
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

from ._folders import FolderError
from ._folders.results import Origin, OutputFolder
from .connection import Connection, Scope
from .errors import EncampError, PermissionDenied, Unavailable
from .transfers import download, download_small

_IN_MEMORY_MAX = 400


class Receiver:
    """Writes each result once. A result that cannot be had does not keep the others from arriving."""

    def __init__(self, connection: Connection, scope: Scope, path: Path) -> None:
        self._connection = connection
        self._scope = scope
        self._path = path
        self._received: set[str] = set()
        self.folder = OutputFolder(str(path))
        #: a sentence for each result that was not written.
        self.losses: list[str] = []

    def receive(self, results: Sequence[Mapping[str, Any]], patience_s: float) -> None:
        new = [result for result in results if result["AllocID"] not in self._received]
        self._received.update(result["AllocID"] for result in new)
        for start in range(0, len(new), _IN_MEMORY_MAX):
            some = new[start : start + _IN_MEMORY_MAX]
            small = download_small(self._connection, self._scope, some)
            for result in some:
                self._write(result, small.get(result["AllocID"]), patience_s)

    @contextmanager
    def _download(self, result: Mapping[str, Any], patience_s: float) -> Iterator[IO[bytes]]:
        # /tmp may be in memory, and the output folder needs the room anyway
        self._path.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=self._path) as archive:
            download(self._connection, self._scope, result, archive, patience_s)
            yield archive

    def _write(self, result: Mapping[str, Any], small: bytes | None, patience_s: float) -> None:
        try:
            with io.BytesIO(small) if small else self._download(result, patience_s) as archive:
                self.folder.add(Origin(result["Number"], result["Input"]), archive)
        except (Unavailable, PermissionDenied):
            raise
        except (EncampError, FolderError, OSError) as error:
            self.losses.append(
                f"the result of {result['Input'] or result['Number']!r} was not written: {error}"
            )
