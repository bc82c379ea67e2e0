"""The continuous archive of a database's write-ahead log. Pure.

Theory: PostgreSQL copies each finished segment into a spool in its volume (daemon/postgres/spool.py), and the primary's
node uploads from there (daemon/node/volumes/archiver.py). A standby spools too, and so has what its primary could no
longer upload. A moment is restored from the last base backup before it, and the log from there on.

A restore or a forced promotion writes other data at the same positions. So each begins a new *line* of history, which
the base backups and the log have in their tags. A safe failover continues the line.
"""

import struct
from collections.abc import Iterable
from typing import NamedTuple

from msgspec.structs import replace

from daemon.model.base import Wire

#: at the top of the volume, while its log is wanted. A base backup and a clone skip names that begin so.
SPOOL = "pgsql_tmp_encamp"
#: in the spool of a restored volume: the log to replay. And in that: until when, unless to its end.
REPLAY, TARGET = "replay", "target"
#: in the spool of a restored volume: its data is that of another database.
COPIED = "copied"
#: the server finishes a segment with new commits after so long.
SEGMENT_S = 40
#: as the time of a restore: the end of the archive.
LATEST_NS = 2**62
#: a segment begins with its position and its size. Source: PostgreSQL's XLogLongPageHeaderData.
_HEADER = struct.Struct("=8xQ16xI")
HEADER_BYTES = _HEADER.size


class Segment(NamedTuple):
    """A part of the log: its positions in bytes, and the time of day of its last write."""

    start: int
    end: int
    written_ns: int

    @property
    def size_bytes(self) -> int:
        return self.end - self.start


def segment_of(content: bytes, written_ns: int = 0) -> Segment:
    """`content`: at least the beginning of its file. Raises: ValueError."""
    start, size_bytes = _HEADER.unpack_from(content[:HEADER_BYTES].ljust(HEADER_BYTES, b"\0"))
    if not size_bytes or start >= 2**62:
        raise ValueError("a file of the database's log is damaged")
    return Segment(start, start + size_bytes, written_ns)


def joined(segments: Iterable[Segment]) -> list[Segment]:
    """The parts without a gap, the oldest first."""
    parts: list[Segment] = []
    for each in sorted(segments):
        if parts and each.start <= parts[-1].end:
            last = parts.pop()
            each = Segment(last.start, max(last.end, each.end), max(last.written_ns, each.written_ns))
        parts.append(each)
    return parts


class Archive(Wire, frozen=True, kw_only=True):
    """What is known of one line."""

    #: "": the database has not been founded.
    line: str = ""
    #: the positions of the newest part without a gap; 0: nothing was uploaded.
    start: int = 0
    end: int = 0
    #: it has every commit until this time of day.
    through_ns: int = 0
    #: why the last upload has failed, or has not been enough.
    error: str = ""

    def after(self, report: Archive) -> Archive:
        """With what a node has just uploaded, or has failed to."""
        if not report.end:
            return replace(self, error=report.error)
        has_gap = report.start > self.end
        return Archive(
            line=self.line,
            start=report.start if has_gap else self.start,
            end=max(self.end, report.end),
            through_ns=max(self.through_ns, report.through_ns),
            error=report.error,
        )
