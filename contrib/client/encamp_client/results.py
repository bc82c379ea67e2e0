"""Brings the results of a job into a local folder."""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._folders import FolderError
from ._folders.results import Origin, OutputFolder
from .connection import Connection, Scope
from .errors import EncampError, PermissionDenied, Unavailable
from .transfers import download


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

    def receive(self, result: Mapping[str, Any], patience_s: float) -> None:
        if result["AllocID"] in self._received:
            return
        self._received.add(result["AllocID"])
        try:
            # /tmp may be in memory, and the output folder needs the room anyway
            self._path.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=self._path) as archive:
                download(self._connection, self._scope, result, archive, patience_s)
                self.folder.add(Origin(result["Number"], result["Input"]), archive)
        except (Unavailable, PermissionDenied):
            raise
        except (EncampError, FolderError, OSError) as error:
            self.losses.append(
                f"the result of {result['Input'] or result['Number']!r} was not written: {error}"
            )
