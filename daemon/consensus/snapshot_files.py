"""Snapshot files: the snapshots of one store.

Theory: the two newest snapshots are kept. If the newest is damaged, the log still reaches back to the previous one.
Snapshots from another server have a different name, because only they may be ahead of the end of the log.
"""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from daemon.consensus.logstore import StoreCorrupt
from daemon.consensus.port import SnapshotMark
from daemon.consensus.snapshot_file import FileWriter, read_file

KEPT = 2
_NAME = re.compile(r"(snapshot|received)-(\d{20})-(\d{20})")


class SnapshotFiles:
    """The snapshots in one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def path(self, mark: SnapshotMark, *, is_received: bool = False) -> Path:
        """The path of a snapshot, whether it exists or not."""
        name = "received" if is_received else "snapshot"
        return self.directory / f"{name}-{mark.index:020d}-{mark.term:020d}"

    def _found(self) -> list[tuple[SnapshotMark, bool]]:
        names = [_NAME.fullmatch(path.name) for path in self.directory.iterdir()]
        found = [
            (SnapshotMark(index=int(name[2]), term=int(name[3])), name[1] == "received")
            for name in names
            if name
        ]
        return sorted(found, key=lambda pair: (pair[0].index, pair[0].term, pair[1]), reverse=True)

    def marks(self) -> list[SnapshotMark]:
        """The marks of all existing snapshots, newest first."""
        return list(dict.fromkeys(mark for mark, _ in self._found()))

    def received(self) -> SnapshotMark | None:
        """The newest snapshot, if it came from another server; otherwise None."""
        found = self._found()
        return found[0][0] if found and found[0][1] else None

    def sweep(self) -> None:
        """Delete files that a crash has left incomplete."""
        for path in self.directory.glob("*.tmp"):
            path.unlink()

    def write(self, mark: SnapshotMark, pieces: Iterable[bytes]) -> None:
        """Store a snapshot durably; then delete all but the newest two.

        Raises: OSError; no file remains then.
        """
        with SnapshotWriter(self, mark) as writer:
            for piece in pieces:
                writer.add(piece)
            writer.finish()

    def read(self, mark: SnapshotMark) -> Iterator[bytes]:
        """The pieces of a snapshot, one after the other.

        Raises: StoreCorrupt, at the latest at the end.
        """
        path = self.path(mark)
        if not path.exists():
            path = self.path(mark, is_received=True)
        return read_file(path, StoreCorrupt)


class SnapshotWriter(FileWriter):
    """Writes one snapshot of this store."""

    def __init__(self, files: SnapshotFiles, mark: SnapshotMark, *, is_received: bool = False) -> None:
        """Raises: OSError."""
        self._files = files
        super().__init__(files.path(mark, is_received=is_received))

    def finish(self) -> None:
        """Make the file durable under its final name, and delete all but the newest two. Raises: OSError."""
        super().finish()
        for old in self._files.marks()[KEPT:]:
            self._files.path(old).unlink(missing_ok=True)
            self._files.path(old, is_received=True).unlink(missing_ok=True)
