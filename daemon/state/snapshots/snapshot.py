"""Snapshot codec: a frozen state as a sequence of small checksummed pieces. Pure.

Theory: the event loop freezes the state in microseconds. `pieces()` may then run in another thread; each piece takes a
millisecond or two. A piece is crc32, length, and msgpack of (number, kind, rows). The first piece is the header, and
the last one says how many there were, so that a cut, reordered or damaged snapshot is noticed. Equal states give equal
bytes, because rows are sorted by key. Indexes are not stored; they are rebuilt.

Not here: reading (reader.py); where the pieces are stored (daemon/consensus).
"""

from collections.abc import Iterator
from itertools import islice
from struct import Struct
from typing import Any
from zlib import crc32

import msgspec

from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import Strict, encode
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.state.calendar import read_calendar
from daemon.state.tables import Tables

FRAME = Struct("<II")
#: rows per piece: small enough that encoding a piece takes only a millisecond or two.
_ROWS = {"blocks": 64, "codes": 4096, "patches": 2048}
_ROWS_DEFAULT = 256
#: a piece must fit into a message to another server.
_BYTES_MAX = 4 << 20
#: tables that share a kind of piece with another one, as all versions expect.
_KINDS = {"patches": "rows"}


class Header(Strict, frozen=True, kw_only=True):
    """The first piece: facts about the state as a whole."""

    schema: int
    cluster_id: str
    index: int
    time_ns: int
    table_indexes: dict[str, int]
    next_block: int
    scheduler_config: SchedulerConfig = SchedulerConfig()
    autopilot: AutopilotConfig = AutopilotConfig()
    members: bytes = b""
    members_index: int = 0
    feature_level: int = 1
    guards_ports: bool = False
    shift: int = 0
    restored_index: int = 0
    #: index of the latest write that was forgotten (write_table.py).
    writes_forgotten: int = 0
    #: steps of the calendar: (from, ahead).
    calendar: tuple[tuple[int, int], ...] = ()

    @property
    def day_ns(self) -> int:
        """The time of day of the last entry in it."""
        return read_calendar(self.calendar).day_ns(self.time_ns)


class Piece(Strict, frozen=True, kw_only=True, array_like=True):
    """One piece. `rows` is encoded once more, so that it can be read as the rows of its kind."""

    number: int
    kind: str
    rows: msgspec.Raw


class StateSnapshot:
    """A state at one index, frozen."""

    def __init__(self, tables: Tables) -> None:
        """Costs microseconds; the first later write to each shard copies it."""
        self._header = _header_of(tables)
        self._node_ids = list(tables.codes.ids)
        self._node_names = list(tables.codes.names)
        incoming = tables.incoming
        #: the parts of a backup that is being restored, each with its id.
        self._incoming = [(incoming.id, part) for part in incoming.parts] if incoming is not None else []
        #: table name -> (`Stored.dump`, shards that will not change any more), in the order in which they are restored.
        self._shards = {name: (each.dump, each.rows.freeze()) for name, each in tables.stored.items()}

    @property
    def index(self) -> int:
        """Log index of the last entry in it."""
        return self._header.index

    @property
    def cluster_id(self) -> str:
        """The cluster that it belongs to."""
        return self._header.cluster_id

    def pieces(self) -> Iterator[bytes]:
        """The encoded snapshot; may run in another thread."""
        number = 0
        for kind, rows in self._parts():
            for encoded in _encoded(rows):
                yield _framed(number, kind, encoded)
                number += 1
        yield _framed(number, "end", encode(number))

    def _parts(self) -> Iterator[tuple[str, Any]]:
        yield "header", self._header
        codes = list(zip(self._node_ids, self._node_names, strict=True))
        for start in range(0, len(codes), _ROWS["codes"]):
            yield "codes", codes[start : start + _ROWS["codes"]]
        for part in self._incoming:
            yield "incoming", part
        for name, (dump, shards) in self._shards.items():
            kind, size = _KINDS.get(name, name), _ROWS.get(name, _ROWS_DEFAULT)
            rows = (dump(key, shard[key]) for shard in shards for key in sorted(shard))
            while some := list(islice(rows, size)):
                yield kind, some


def _header_of(tables: Tables) -> Header:
    return Header(
        schema=tables.feature_level,
        cluster_id=tables.cluster_id,
        index=tables.index,
        time_ns=tables.time_ns,
        table_indexes=dict(sorted(tables.table_indexes.items())),
        next_block=tables.allocs.next_block,
        scheduler_config=tables.scheduler_config,
        autopilot=tables.autopilot,
        members=tables.membership.members,
        members_index=tables.membership.index,
        feature_level=tables.feature_level,
        guards_ports=tables.guards_ports,
        shift=tables.shift,
        restored_index=tables.restored_index,
        calendar=tables.calendar.steps,
        writes_forgotten=tables.writes.forgotten,
    )


def _encoded(rows: Any) -> Iterator[bytes]:
    """The content of one piece; of several, if it is a list of large rows."""
    encoded = encode(rows)
    if len(encoded) <= _BYTES_MAX or not isinstance(rows, list) or len(rows) == 1:
        yield encoded
        return
    size = max(1, len(rows) * _BYTES_MAX // (2 * len(encoded)))
    del encoded
    for start in range(0, len(rows), size):
        yield from _encoded(rows[start : start + size])


def _framed(number: int, kind: str, rows: bytes) -> bytes:
    body = encode(Piece(number=number, kind=kind, rows=msgspec.Raw(rows)))
    return FRAME.pack(crc32(body), len(body)) + body
