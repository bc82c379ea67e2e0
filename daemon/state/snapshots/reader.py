"""SnapshotReader: reads the pieces of a snapshot back into tables, one after the other. Pure.

Theory: each piece is checked and read when it arrives, so that a large snapshot never blocks a server for long. Only
the indexes of allocations wait for the end. The tables are not used before `finish` has returned.
"""

from collections import defaultdict
from types import GenericAlias
from typing import Any
from zlib import crc32

from daemon.model.base import decode
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import SealedToken
from daemon.model.security.variable import RootKey
from daemon.state.allocs.task_packing import unpack_states
from daemon.state.calendar import read_calendar
from daemon.state.commands.base import SCHEMA
from daemon.state.snapshots.snapshot import FRAME, Header, Piece
from daemon.state.snapshots.strict import decode_strict
from daemon.state.tables import Membership, Tables


class Pieces:
    """Checks that pieces are complete and in order, from the header to the end mark."""

    def __init__(self) -> None:
        self.header: Header | None = None
        #: pieces read so far.
        self.count = 0
        self._ended = False

    def take(self, data: bytes) -> Piece | None:
        """The next piece, if it contains rows. Raises: InvalidInput, saying which piece is wrong."""
        piece = _unframed(data, self.count)
        if self._ended or piece.number != self.count or (self.count == 0) != (piece.kind == "header"):
            raise InvalidInput(
                f"the snapshot's piece {self.count} is out of place (found {piece.number} {piece.kind})"
            )
        self.count += 1
        if piece.kind == "header":
            self.header = _read_header(piece)
        self._ended = piece.kind == "end"
        return None if piece.kind in ("header", "end") else piece

    def finish(self) -> Header:
        """The header. Raises: InvalidInput, when pieces are missing."""
        if self.header is None or not self._ended:
            raise InvalidInput(f"the snapshot ends after {self.count} pieces, before its end mark")
        return self.header


class SnapshotReader:
    """Fills empty tables. `feed` each piece in order, then `finish`.

    `is_ours`: a server of this cluster wrote the snapshot. In any other one, the task states may be unreadable, so they
    are checked.
    """

    def __init__(self, *, is_ours: bool = True) -> None:
        self.pieces = Pieces()
        #: (restore id, part) of a backup that was being restored when the snapshot was taken.
        self.incoming: list[tuple[str, bytes]] = []
        self._is_ours = is_ours
        self._tables = Tables()
        #: rows of the tables that are loaded at the end.
        self._pending: dict[str, list[Any]] = defaultdict(list)

    def feed(self, data: bytes) -> None:
        """Read the next piece. Raises: InvalidInput, saying which piece is wrong."""
        piece = self.pieces.take(data)
        if piece is None:
            if self.pieces.count == 1 and self.pieces.header is not None:
                _fill(self._tables, self.pieces.header)
        elif piece.kind == "codes":
            _put_codes(self._tables, _read(piece, list[tuple[str, str]]))
        elif piece.kind == "incoming":
            self.incoming.append(_read(piece, tuple[str, bytes]))
        elif piece.kind in self._tables.stored:
            stored = self._tables.stored[piece.kind]
            rows = _read(piece, GenericAlias(list, stored.row_type))
            for row in rows if piece.kind == "rows" and not self._is_ours else ():
                unpack_states(row.task_states)
            if stored.load is None:
                self._pending[piece.kind].extend(rows)
            else:
                for row in rows:
                    stored.load(self._tables, row)
        else:
            raise InvalidInput(f"the snapshot's piece {piece.number} is of an unknown kind: {piece.kind}")

    @property
    def tokens(self) -> list[SealedToken]:
        return list(self._tables.tokens.values())

    @property
    def root_keys(self) -> list[RootKey]:
        """The root keys read so far."""
        return list(self._tables.root_keys.values())

    def finish(self) -> Tables:
        """The complete tables. Raises: InvalidInput, when pieces are missing."""
        self.pieces.finish()
        self._tables.allocs.load(self._pending.pop("blocks", []), self._pending.pop("rows", []))
        self._tables.writes.load(self._pending.pop("writes", []))
        return self._tables


def _unframed(data: bytes, number: int) -> Piece:
    """A piece, checked. Raises: InvalidInput."""
    if len(data) < FRAME.size:
        raise InvalidInput(f"the snapshot's piece {number} is cut off")
    checksum, length = FRAME.unpack_from(data)
    body = data[FRAME.size :]
    if length != len(body) or crc32(body) != checksum:
        raise InvalidInput(f"the snapshot's piece {number} is damaged: its checksum does not match")
    return decode(body, Piece)


def _read_header(piece: Piece) -> Header:
    """The header. Raises: InvalidInput, when it is of a later version."""
    found: Any = decode(bytes(piece.rows), object)
    schema = found.get("Schema") if isinstance(found, dict) else None
    if not isinstance(schema, int) or schema > SCHEMA:
        raise InvalidInput(
            f"the snapshot has schema {schema}, this version of encamp reads up to {SCHEMA}; "
            "start the version that wrote it, or a newer one"
        )
    return decode_strict(bytes(piece.rows), Header)


def _fill(tables: Tables, header: Header) -> None:
    tables.index = header.index
    tables.shift = header.shift
    tables.restored_index = header.restored_index
    tables.time_ns = header.time_ns
    tables.calendar = read_calendar(header.calendar)
    tables.cluster_id = header.cluster_id
    tables.table_indexes = header.table_indexes
    tables.scheduler_config = header.scheduler_config
    tables.autopilot = header.autopilot
    tables.membership = Membership(header.members_index, header.members)
    tables.feature_level = header.feature_level
    tables.guards_ports = header.guards_ports
    tables.allocs.next_block = header.next_block
    tables.writes.forgotten = header.writes_forgotten


def _read(piece: Piece, type_: Any) -> Any:
    try:
        return decode_strict(bytes(piece.rows), type_)
    except InvalidInput as error:
        raise InvalidInput(f"the snapshot's piece {piece.number} ({piece.kind}): {error}") from error


def _put_codes(tables: Tables, pairs: list[tuple[str, str]]) -> None:
    tables.codes.load([node_id for node_id, _ in pairs], [name for _, name in pairs])
