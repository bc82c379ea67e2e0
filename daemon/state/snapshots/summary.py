"""Reads what a snapshot contains, without creating a state: for operators, and to find damage early. Pure."""

from collections.abc import Iterable, Iterator

import msgspec

from daemon.model.base import decode
from daemon.state.snapshots.reader import Pieces
from daemon.state.snapshots.snapshot import Header


class Contents:
    """Rows and bytes of each kind."""

    def __init__(self) -> None:
        self.rows: dict[str, int] = {}
        self.bytes: dict[str, int] = {}
        self._pieces = Pieces()

    def watch(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Pass the pieces on, counted. Raises: InvalidInput, when one is damaged, missing, or of a later version."""
        for data in pieces:
            piece = self._pieces.take(data)
            if piece is not None:
                rows = len(decode(bytes(piece.rows), list[msgspec.Raw]))
                self.rows[piece.kind] = self.rows.get(piece.kind, 0) + rows
                self.bytes[piece.kind] = self.bytes.get(piece.kind, 0) + len(data)
            yield data
        self._pieces.finish()

    @property
    def header(self) -> Header:
        """The header. Raises: InvalidInput, before all pieces were seen."""
        return self._pieces.finish()
