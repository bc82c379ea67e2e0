"""A LogStore in SQLite: write-ahead log, full sync, one connection, one thread.

Theory: each batch is one transaction. SQLite alone does not detect flipped bits, and silently drops a damaged end of
its write-ahead log. Therefore every row has a checksum, rows must follow each other without a gap, and a `SyncedMark`
stores the last acknowledged index. This class runs the checkpoints itself, because SQLite would ignore their errors.
After a disk error, nothing is written any more. Only "no space" may be retried, because then nothing was written.
A reserve keeps space for opening the store and for elections, so that a server can restart on a full disk.
"""

import errno
import os
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from struct import Struct
from uuid import UUID, uuid4
from zlib import crc32

from daemon.consensus.logstore import (
    SnapshotSink,
    StoreBroken,
    StoreCorrupt,
    StoreFull,
    checked_sequence,
    entry_checksum,
)
from daemon.consensus.port import Entry, EntryKind, HardState, SnapshotMark
from daemon.consensus.snapshot_file import sync_directory
from daemon.consensus.snapshot_files import SnapshotFiles, SnapshotWriter
from daemon.consensus.sqlite_schema import (
    connect,
    create,
    has_tables,
    insert,
    read_meta,
    scan,
    write_meta,
)
from plugins.disk_full import Reserve, is_disk_full
from plugins.private import private_database, private_directory

#: after about this many appended bytes, a checkpoint copies the write-ahead file into the database.
CHECKPOINT_BYTES = 16 << 20
#: a transaction appends whole pages, however small its entries are.
_TRANSACTION_BYTES = 12 << 10
_ADVICE = (
    "Nothing was changed. Restore the directory from a backup; or, if other servers of the cluster are alive, "
    "move it away and let this server join as a new one."
)


class SqliteStore:
    """The log, the hard state and the snapshots in one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.database = directory / "log.db"
        self.server_id = ""
        self.cluster_id = ""
        self.first_index = 1
        self.last_index = 0
        self.hard_state = HardState()
        self._compacted_term = 0
        self._snapshots = SnapshotFiles(directory)
        self._mark = SyncedMark(directory / "log.synced")
        self._committed = SyncedMark(directory / "log.committed")
        self.commit_index = 0
        self._reserve = Reserve(directory)
        self._connection: sqlite3.Connection | None = None
        self._unfolded_bytes = 0
        self._broken: StoreBroken | None = None

    @property
    def where(self) -> str:
        """The path of the database file."""
        return str(self.database)

    # opening -------------------------------------------------------------------------------------------

    def open(self) -> None:
        """Read and check all data; create what is missing in a new directory."""
        private_directory(self.directory)
        self._snapshots.sweep()
        try:
            self._open()
        except StoreFull:
            with self._reserve.released():
                self._open()
        self._reserve.fill()
        # without this file, the server learns from a leader what is committed
        with suppress(OSError):
            is_ours = self._committed.open() and self._committed.store_id == self._mark.store_id
            if is_ours and self._committed.index <= self.last_index:
                self.commit_index = self._committed.index

    def _open(self) -> None:
        is_new = not self.database.exists()
        try:
            private_database(self.database)
            self._connection = connect(self.database)
            if not has_tables(self._connection):
                self._create(is_new)
            else:
                self._load()
        except (sqlite3.Error, OSError) as error:
            self.close()
            if is_disk_full(error, self.directory, opening=True):
                raise StoreFull(
                    f"no space left for the log {self.where}; free some space, then start again",
                    path=self.where,
                ) from error
            if isinstance(error, OSError):
                raise
            raise self._unreadable(error) from error
        except BaseException:
            self.close()
            raise

    def _unreadable(self, error: sqlite3.Error) -> StoreBroken | StoreCorrupt:
        """The error for a database that cannot be opened, with what to do."""
        if getattr(error, "sqlite_errorcode", 0) in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED):
            return StoreBroken(
                f"{self.where} is in use by another process; is an agent with this data_dir running?"
            )
        if '"STRICT"' in str(error):
            return StoreBroken(
                f"{self.where} was made with SQLite 3.37 or later, and this machine has "
                f"{sqlite3.sqlite_version}, which cannot read it: start this server on a machine with SQLite "
                "3.37 or later"
            )
        return self._corrupt(f"cannot be read: {error}")

    def _create(self, is_new: bool) -> None:
        if self._mark.exists or self._snapshots.marks():
            what = "is missing" if is_new else "is empty"
            raise self._corrupt(f"{what}, but its companions (log.synced, snapshots) are there")
        assert self._connection is not None
        store_id = uuid4().bytes
        create(self._connection, store_id)
        sync_directory(self.directory)
        self._mark.create(store_id, 0)
        self.server_id = str(UUID(bytes=store_id))

    def _load(self) -> None:
        assert self._connection is not None
        meta = read_meta(self._connection, self._corrupt)
        self.server_id = str(UUID(bytes=meta.store_id))
        self.cluster_id = meta.cluster_id
        self.hard_state = meta.hard_state
        self.first_index = meta.compacted_index + 1
        self._compacted_term = meta.compacted_term
        self.last_index = scan(self._connection, meta.compacted_index, self._corrupt)
        if not self._mark.exists:
            if self.last_index or self._snapshots.marks():
                raise self._corrupt(f"has no companion {self._mark.path.name}")
            self._mark.create(meta.store_id, 0)
            return
        if not self._mark.open():
            raise self._corrupt(f"has a damaged companion {self._mark.path.name}")
        if self._mark.store_id != meta.store_id:
            raise self._corrupt(f"and {self._mark.path.name} belong to different servers")
        if self.last_index < self._mark.index:
            raise self._corrupt(
                f"ends at entry {self.last_index}, but entry {self._mark.index} was acknowledged: "
                "the file is older, or its end was damaged"
            )
        self._mark.write(self.last_index, sync=True)
        received = self._snapshots.received()
        if received is not None and received.index > self.last_index:
            # a crash came before `install`: the snapshot is from the leader, and contains more than the whole log
            self.install(received)

    def _corrupt(self, what: str) -> StoreCorrupt:
        return StoreCorrupt(f"the log {self.where} {what}. {_ADVICE}", path=self.where)

    # reading -------------------------------------------------------------------------------------------

    def term(self, index: int) -> int:
        if index == self.first_index - 1:
            return self._compacted_term
        row = self._db().execute("SELECT term FROM log WHERE idx = ?", (index,)).fetchone()
        return int(row[0]) if row else 0

    def slice(self, low: int, high: int, max_bytes: int = 1 << 62) -> list[Entry]:
        """Entries from low to high."""
        found: list[Entry] = []
        size = 0
        rows = self._db().execute(
            "SELECT idx, term, kind, checksum, data FROM log WHERE idx BETWEEN ? AND ? ORDER BY idx",
            (low, high),
        )
        for index, term, kind, checksum, data in rows:
            size += len(data)
            if found and size > max_bytes:
                break
            entry = Entry(index=index, term=term, kind=EntryKind(kind), data=data)
            if entry_checksum(entry) != checksum:
                raise self._corrupt(f"has a damaged entry {index}")
            found.append(entry)
        return found

    # writing -------------------------------------------------------------------------------------------

    def append(
        self,
        entries: Sequence[Entry],
        hard_state: HardState | None = None,
        truncate_from: int = 0,
        cluster_id: str = "",
    ) -> None:
        """Write everything in one transaction, which is synced when this returns."""
        try:
            self._append(entries, hard_state, truncate_from, cluster_id)
        except StoreFull:
            if not self._is_election(entries, hard_state):
                raise
            with self._reserve.released():
                self._append(entries, hard_state, truncate_from, cluster_id)
        self._reserve.fill()

    def _is_election(self, entries: Sequence[Entry], hard_state: HardState | None) -> bool:
        """Whether a batch has only a new term, a vote, or the entry with which a leader starts its term."""
        is_news = bool(entries) or hard_state not in (None, self.hard_state)
        return is_news and all(entry.kind is EntryKind.NOOP for entry in entries)

    def _append(
        self, entries: Sequence[Entry], hard_state: HardState | None, truncate_from: int, cluster_id: str
    ) -> None:
        db = self._db()
        last = min(self.last_index, truncate_from - 1) if truncate_from else self.last_index
        if last < self.first_index - 1:
            raise StoreBroken(f"{self.where}: what was compacted cannot be truncated (from {truncate_from})")
        checked_sequence(entries, last, self.where)
        try:
            if last < self._mark.index:
                self._mark.write(last, sync=True)
            db.execute("BEGIN IMMEDIATE")
            if last < self.last_index:
                db.execute("DELETE FROM log WHERE idx > ?", (last,))
            if hard_state is not None or cluster_id:
                write_meta(db, hard_state=hard_state, cluster_id=cluster_id)
            insert(db, entries)
            self._commit(db)
        except (sqlite3.Error, OSError) as error:
            raise self._failure(error) from error
        self.last_index = last + len(entries)
        if hard_state is not None:
            self.hard_state = hard_state
        self.cluster_id = cluster_id or self.cluster_id
        self._remember(self.last_index)
        self._unfolded_bytes += _TRANSACTION_BYTES + sum(len(entry.data) + 64 for entry in entries)
        if self._unfolded_bytes >= CHECKPOINT_BYTES:
            self._checkpoint()

    def note_committed(self, index: int) -> None:
        """It has a file of its own, which older versions ignore."""
        with suppress(OSError):  # the next append reports what is wrong with the disk
            if self.commit_index:
                self._committed.write(index, sync=True)
            else:
                self._committed.close()
                self._committed.create(self._mark.store_id, index)
            self.commit_index = index

    def compact(self, through_index: int) -> None:
        """Delete the entries up to this one."""
        db = self._db()
        through = min(through_index, self.last_index)
        if through < self.first_index:
            return
        term = self.term(through)
        try:
            db.execute("BEGIN IMMEDIATE")
            db.execute("DELETE FROM log WHERE idx <= ?", (through,))
            write_meta(db, compacted=SnapshotMark(index=through, term=term))
            self._commit(db)
        except sqlite3.Error as error:
            raise self._failure(error) from error
        self._compacted_term = term
        self.first_index = through + 1

    def install(self, mark: SnapshotMark, hard_state: HardState | None = None) -> None:
        """Delete all entries in one transaction; the next one follows the snapshot."""
        db = self._db()
        try:
            db.execute("BEGIN IMMEDIATE")
            db.execute("DELETE FROM log")
            write_meta(db, hard_state=hard_state, compacted=mark)
            self._commit(db)
        except sqlite3.Error as error:
            raise self._failure(error) from error
        self.hard_state = hard_state or self.hard_state
        self._compacted_term = mark.term
        self.first_index = mark.index + 1
        self.last_index = mark.index
        self._remember(mark.index)

    def _commit(self, db: sqlite3.Connection) -> None:
        """Commit the transaction; this makes the batch durable."""
        db.execute("COMMIT")

    def _remember(self, index: int) -> None:
        """Store the last durable index, before the batch is reported as durable."""
        try:
            self._mark.write(index)
        except OSError as error:
            # the batch is durable already, so this error must not look like "nothing was written".
            raise self._break(error) from error

    def _checkpoint(self) -> None:
        try:
            self._db().execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
            self._unfolded_bytes = 0
        except sqlite3.Error as error:
            failure = self._failure(error)
            if isinstance(failure, StoreBroken):
                raise failure from error
            # no space for the checkpoint: the entries are durable in the write-ahead file, and it is retried later.

    def _failure(self, error: sqlite3.Error | OSError) -> StoreFull | StoreBroken:
        """Roll the transaction back, and return an error that says whether a retry is possible."""
        db = self._db()
        full = is_disk_full(error, self.directory)
        if db.in_transaction:
            try:
                db.execute("ROLLBACK")
            except sqlite3.Error:
                full = False
        if full:
            return StoreFull(
                f"no space left for the log {self.where}: nothing was written; free some space",
                path=self.where,
            )
        return self._break(error)

    def _break(self, error: sqlite3.Error | OSError) -> StoreBroken:
        name = getattr(error, "sqlite_errorname", type(error).__name__)
        self._broken = StoreBroken(
            f"writing the log {self.where} failed ({name}: {error}); nothing more is written to it, because what "
            "reached the disk is unknown. Check the disk, then restart this server",
            path=self.where,
        )
        return self._broken

    # snapshots -----------------------------------------------------------------------------------------

    def write_snapshot(self, mark: SnapshotMark, pieces: Iterable[bytes]) -> None:
        """Write one file, which is either complete or does not exist."""
        with self._writing_snapshot():
            self._snapshots.write(mark, pieces)

    def receive_snapshot(self, mark: SnapshotMark) -> SnapshotSink:
        """Start a file that gets its final name when it is complete."""
        with self._writing_snapshot():
            return _Received(self, SnapshotWriter(self._snapshots, mark, is_received=True))

    @contextmanager
    def _writing_snapshot(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kind = StoreFull if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG) else StoreBroken
            raise kind(f"cannot write a snapshot to {self.directory}: {error}") from error

    def snapshots(self) -> list[SnapshotMark]:
        """The marks of all snapshots, newest first."""
        return self._snapshots.marks()

    def read_snapshot(self, mark: SnapshotMark) -> Iterator[bytes]:
        """The pieces of one snapshot."""
        return self._snapshots.read(mark)

    def close(self) -> None:
        """Close the files. Acknowledged data is durable even without this."""
        self._mark.close()
        self._committed.close()
        if self._connection is not None:
            with suppress(sqlite3.Error):
                self._connection.close()
            self._connection = None

    def _db(self) -> sqlite3.Connection:
        if self._broken is not None:
            raise self._broken
        if self._connection is None:
            raise StoreBroken(f"the log {self.where} is closed")
        return self._connection


class _Received:
    """A snapshot that is being received; converts errors to those of the store."""

    def __init__(self, store: SqliteStore, writer: SnapshotWriter) -> None:
        self._store = store
        self._writer = writer
        self.close = writer.close

    def add(self, piece: bytes) -> None:
        """Write the next piece."""
        with self._store._writing_snapshot():
            self._writer.add(piece)

    def finish(self) -> None:
        """Make the file durable under its final name."""
        with self._store._writing_snapshot():
            self._writer.finish()


# SyncedMark: a small file next to the log that stores the last acknowledged index.
#
# Theory: SQLite silently drops a damaged end of its write-ahead log. This file is written after each commit, and
# contains the last index. If the log ends before that index, the log is old or damaged, and is refused. The stored
# index may be lower than the last acknowledged one, but never higher: it is reduced before entries are truncated. Two
# slots are written in turn, so that an incomplete write damages only the newer one.

#: magic, sequence, index, store id.
_SLOT = Struct("<8sQQ16s")
_MAGIC = b"encmark1"
_SLOT_SIZE = 512


class SyncedMark:
    """The last acknowledged index, and the id of the store to which it belongs."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.index = 0
        self.store_id = b""
        self._sequence = 0
        self._descriptor = -1

    @property
    def exists(self) -> bool:
        return self.path.exists()

    def create(self, store_id: bytes, index: int) -> None:
        """Create the file durably."""
        self._descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        os.pwrite(self._descriptor, bytes(2 * _SLOT_SIZE), 0)
        self.store_id = store_id
        self.write(index, sync=True)
        sync_directory(self.path.parent)

    def open(self) -> bool:
        """Read the newer valid slot; False when no slot is valid."""
        self._descriptor = os.open(self.path, os.O_RDWR | os.O_CLOEXEC)
        found = [self._slot(number) for number in (0, 1)]
        valid = [slot for slot in found if slot is not None]
        if not valid:
            return False
        self._sequence, self.index, self.store_id = max(valid)
        return True

    def write(self, index: int, *, sync: bool = False) -> None:
        """Store an index. It overwrites the same number of bytes, so it needs no free space."""
        self._sequence += 1
        head = _SLOT.pack(_MAGIC, self._sequence, index, self.store_id)
        data = head + crc32(head).to_bytes(4, "little")
        os.pwrite(self._descriptor, data, (self._sequence % 2) * _SLOT_SIZE)
        self.index = index
        if sync:
            os.fdatasync(self._descriptor)

    def close(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _slot(self, number: int) -> tuple[int, int, bytes] | None:
        data = os.pread(self._descriptor, _SLOT.size + 4, number * _SLOT_SIZE)
        head = data[: _SLOT.size]
        if len(data) < _SLOT.size + 4 or crc32(head).to_bytes(4, "little") != data[_SLOT.size :]:
            return None
        magic, sequence, index, store_id = _SLOT.unpack(head)
        return (sequence, index, store_id) if magic == _MAGIC else None
