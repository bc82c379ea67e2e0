"""Local state of the node in one SQLite file: allocations, their job versions, runner records, addresses of servers.

Theory: a record is on disk (WAL, synchronous=FULL) before its effects are executed, so that the node can recover from a
crash at any line. One writer thread owns the connection. It puts all queued writes into one transaction, so that many
allocations share one fsync. Every row has a checksum. If a row is damaged, the error names it, and its content is not
used.

Not here: the meaning of the records (`runner.records`).
"""

import asyncio
import logging
import queue
import sqlite3
import threading
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.base import Wire, decode, encode
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.job import Job
from daemon.model.storage.csi import NodeMounts
from daemon.model.storage.volume import DynamicVolume
from daemon.node.migrate import migrated
from daemon.node.runner.records import AllocRecord
from plugins.disk_full import Reserve, is_disk_full
from plugins.private import private_database

log = logging.getLogger("encamp.node")

SCHEMA = 2
_TABLES = """
CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS allocs
    (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL, job TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS records (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS jobs (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS servers (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS volumes (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS csi_mounts (id TEXT PRIMARY KEY, data BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
"""
_WRITES_MAX = 10_000
_RETRY_S = 1.0

Statement = tuple[str, tuple[Any, ...]]


class Stored(Wire, frozen=True, kw_only=True):
    """One allocation, as read from the file."""

    alloc: Allocation
    job: Job
    record: AllocRecord


class ServerAddresses(Wire, frozen=True, kw_only=True):
    """RPC addresses of the region's servers."""

    addresses: tuple[str, ...] = ()


class Contact(Wire, frozen=True, kw_only=True):
    """When a server last accepted a heartbeat: by the node's clock, and by the time of day."""

    node_ns: int
    wall_ns: int


class _Write(msgspec.Struct):
    statements: list[Statement]
    done: asyncio.Future[None]
    loop: asyncio.AbstractEventLoop


def job_key(namespace: str, job_id: str, version: int, spec_index: int) -> str:
    """Key of a job version. The index of the spec distinguishes in-place updates."""
    return f"{namespace}\0{job_id}\0{version}\0{spec_index}"


class NodeStore:
    """The node's SQLite file. Call its async methods from an event loop only."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._queue: queue.Queue[_Write | None] = queue.Queue(maxsize=_WRITES_MAX)
        self._thread: threading.Thread | None = None
        #: (table, key) -> its newest write, until that is on disk.
        self._unwritten: dict[tuple[str, str], Statement] = {}
        self._has_failed = asyncio.Event()

    def open(self) -> None:
        """Open or create the file and start the writer. Blocking.

        Raises: Unavailable when the file is damaged, comes from another version or cannot be used, or when the disk is
        full; OSError.
        """
        self._path.parent.mkdir(parents=True, exist_ok=True)
        private_database(self._path)
        try:
            connection = self._connect_with_reserve()
        except sqlite3.DatabaseError as error:
            if is_disk_full(error, self._path.parent, opening=True):
                raise Unavailable(
                    f"no space left for the node's local state {self._path}; free some space, then start again",
                    path=str(self._path),
                ) from error
            raise Unavailable(
                f"the node's local state {self._path} cannot be used: {error}; move the file away to "
                "start without it (running tasks then get the default signal and up to 30 s to end, without "
                "their shutdown_delay, and are restarted if their jobs still need them)",
                path=str(self._path),
            ) from error
        self._thread = threading.Thread(target=self._write_all, args=(connection,), name="encamp-node-store")
        self._thread.start()

    def _connect_with_reserve(self) -> sqlite3.Connection:
        """Opening needs some space, which a file keeps free: an agent that cannot start would lose its tasks."""
        reserve = Reserve(self._path.parent)
        try:
            connection = self._connect()
        except sqlite3.DatabaseError:
            with reserve.released():
                connection = self._connect()
        reserve.fill()
        return connection

    def _connect(self) -> sqlite3.Connection:
        connection = self._file()
        try:
            connection.execute("PRAGMA journal_mode=WAL")
            connection.execute("PRAGMA synchronous=FULL")
            connection.executescript(_TABLES)
            row = connection.execute("SELECT value FROM meta WHERE key = 'schema'").fetchone()
            if row is None:
                connection.execute("INSERT INTO meta VALUES ('schema', ?)", (str(SCHEMA).encode(),))
            elif int(row[0]) != SCHEMA:
                raise sqlite3.DatabaseError(
                    f"it was written by another version (schema {int(row[0])}, this one has {SCHEMA})"
                )
        except BaseException:
            connection.close()
            raise
        return connection

    def _file(self) -> sqlite3.Connection:
        """A new connection to the file."""
        # unix-excl keeps the WAL's index on the heap. In a mapped file, a full disk would kill the agent with SIGBUS
        uri = f"{self._path.absolute().as_uri()}?vfs=unix-excl"
        return sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)

    async def load(self) -> list[Stored]:
        """All allocations, oldest first. Raises Unavailable when a row is damaged."""
        return await asyncio.to_thread(self._load)

    def _load(self) -> list[Stored]:
        connection = self._file()
        try:
            rows = {table: dict(self._rows(connection, table)) for table in ("allocs", "records", "jobs")}
        except sqlite3.DatabaseError as error:
            raise Unavailable(
                f"the node's local state {self._path} is damaged: {error}; move it away", path=str(self._path)
            ) from error
        finally:
            connection.close()
        stored = []
        for alloc_id, data in rows["allocs"].items():
            try:
                alloc = decode(data, Allocation)
                key = job_key(alloc.namespace, alloc.job_id, alloc.job_version, alloc.job_spec_index)
                job = decode(rows["jobs"][key], Job)
                record = decode(rows["records"][alloc_id], AllocRecord)
            except (InvalidInput, KeyError) as error:
                raise Unavailable(
                    f"allocation {alloc_id} in {self._path} cannot be read: {error}", alloc_id=alloc_id
                ) from error
            stored.append(Stored(alloc=alloc, job=job, record=migrated(record)))
        return sorted(stored, key=lambda one: (one.alloc.create_index, one.alloc.id))

    def _rows(self, connection: sqlite3.Connection, table: str) -> list[tuple[str, bytes]]:
        found = []
        for key, data, crc in connection.execute(f"SELECT id, data, crc FROM {table}"):  # noqa: S608
            if not isinstance(data, bytes) or zlib.crc32(data) != crc:
                raise sqlite3.DatabaseError(f"row {key!r} of table {table} fails its checksum")
            found.append((key, data))
        return found

    async def load_servers(self) -> tuple[str, ...]:
        """Addresses of the servers; none when they cannot be read, because the node can do without them."""
        found = await asyncio.to_thread(self._known, "region", ServerAddresses)
        return found.addresses if found is not None else ()

    async def put_servers(self, addresses: tuple[str, ...]) -> None:
        """Store the addresses of the servers. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "region", ServerAddresses(addresses=addresses))

    async def load_contact(self) -> Contact | None:
        """When a server was last heard; None when nothing depended on it."""
        return await asyncio.to_thread(self._known, "contact", Contact)

    async def put_contact(self, contact: Contact) -> None:
        """Store when a server was last heard. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "contact", contact)

    async def load_sources_indexes(self) -> tuple[int, int]:
        """The log indexes of the newest data that this node has read: of any kind, and of variables."""
        return await asyncio.to_thread(self._known, "source indexes", tuple[int, int]) or (0, 0)

    async def put_sources_indexes(self, indexes: tuple[int, int]) -> None:
        """Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "source indexes", indexes)

    async def load_has_registry_logins(self) -> bool:
        """Whether the cluster had credentials for a registry when this node last heard of it."""
        return bool(await asyncio.to_thread(self._known, "has registry logins", bool))

    async def put_has_registry_logins(self, exist: bool) -> None:
        """Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "has registry logins", exist or None)

    async def load_addresses(self) -> dict[str, list[str]]:
        """The addresses of ports, each with its uses."""
        return await asyncio.to_thread(self._known, "addresses", dict[str, list[str]]) or {}

    async def put_addresses(self, uses: dict[str, list[str]]) -> None:
        """Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "addresses", uses)

    async def load_meta(self) -> dict[str, str | None]:
        """The node's dynamic metadata; None: the key is unset."""
        return await asyncio.to_thread(self._known, "meta", dict[str, str | None]) or {}

    async def put_meta(self, meta: dict[str, str | None]) -> None:
        """Store the dynamic metadata. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._write([_put("servers", "meta", meta)])

    async def load_vault_versions(self) -> dict[str, str]:
        """The version of each Vault that the node has reached."""
        return await asyncio.to_thread(self._known, "vaults", dict[str, str]) or {}

    async def put_vault_versions(self, versions: dict[str, str]) -> None:
        """Store them. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "vaults", versions)

    async def load_disk_capacity(self) -> int:
        """The highest disk capacity that the node has had, in MB; 0: it is not known."""
        return await asyncio.to_thread(self._known, "disk", int) or 0

    async def put_disk_capacity(self, capacity_mb: int) -> None:
        """Store it. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("servers", "disk", capacity_mb)

    async def load_volumes(self) -> list[DynamicVolume]:
        """The dynamic volumes that this node has made; none when they cannot be read: the servers know them, too."""
        return list((await asyncio.to_thread(self._dispensable, "volumes", DynamicVolume)).values())

    async def put_volume(self, volume_id: str, volume: DynamicVolume | None) -> None:
        """Store a volume; None: forget it. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("volumes", volume_id, volume)

    def csi_mounts(self) -> list[NodeMounts]:
        """The CSI volumes that this node has begun to mount. Blocking. If they cannot be read, the node finds its
        mounts in the kernel's list."""
        return list(self._dispensable("csi_mounts", NodeMounts).values())

    async def put_csi_mounts(self, key: str, record: NodeMounts | None) -> None:
        """Store a record; None: forget it. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._set("csi_mounts", key, record)

    def _known[T](self, key: str, type_: type[T]) -> T | None:
        return self._dispensable("servers", type_, key).get(key)

    def _dispensable[T](self, table: str, type_: type[T], only: str = "") -> dict[str, T]:
        connection = self._file()
        try:
            return {
                key: decode(row, type_) for key, row in self._rows(connection, table) if only in ("", key)
            }
        except (sqlite3.DatabaseError, InvalidInput) as error:
            log.warning("the stored %s cannot be read from %s: %s", table, self._path, error)
            return {}
        finally:
            connection.close()

    async def put_alloc(self, alloc: Allocation, job: Job, record: AllocRecord) -> None:
        """Store an allocation with the job version that it runs. Raises sqlite3.Error; Unavailable when too many writes
        wait."""
        key = job_key(alloc.namespace, alloc.job_id, alloc.job_version, alloc.job_spec_index)
        data = encode(alloc)
        row = (alloc.id, data, zlib.crc32(data), key)
        await self._write(
            [
                _put("jobs", key, job),
                ("INSERT OR REPLACE INTO allocs VALUES (?, ?, ?, ?)", row),
                _put("records", alloc.id, record),
            ]
        )

    async def put_record(self, alloc_id: str, record: AllocRecord) -> None:
        """Store a runner's record after a step. Raises sqlite3.Error; Unavailable when too many writes wait."""
        await self._write([_put("records", alloc_id, record)])

    async def forget(self, alloc_ids: list[str]) -> None:
        """Remove allocations, and job versions that no other allocation uses. Raises sqlite3.Error; Unavailable when
        too many writes wait."""
        statements: list[Statement] = []
        for alloc_id in alloc_ids:
            statements.append(("DELETE FROM allocs WHERE id = ?", (alloc_id,)))
            statements.append(("DELETE FROM records WHERE id = ?", (alloc_id,)))
        statements.append(("DELETE FROM jobs WHERE id NOT IN (SELECT job FROM allocs)", ()))
        await self._write(statements)

    async def _set(self, table: str, key: str, value: Any) -> None:
        """Write one row; None: remove it. If that fails, the error is raised, and `run` repeats the write."""
        removal = (f"DELETE FROM {table} WHERE id = ?", (key,))  # noqa: S608
        statement = self._unwritten[table, key] = removal if value is None else _put(table, key, value)
        try:
            await self._write([statement])
        except sqlite3.Error, Unavailable:
            self._has_failed.set()
            raise
        if self._unwritten.get((table, key)) is statement:
            del self._unwritten[table, key]

    async def run(self) -> None:
        """Repeat the writes of single rows that have failed, for ever."""
        while True:
            await self._has_failed.wait()
            await asyncio.sleep(_RETRY_S)
            self._has_failed.clear()
            rows = dict(self._unwritten)
            try:
                await self._write(list(rows.values()))
                self._unwritten = {
                    key: each for key, each in self._unwritten.items() if each is not rows.get(key)
                }
            except sqlite3.Error, Unavailable:
                self._has_failed.set()

    async def _write(self, statements: list[Statement]) -> None:
        loop = asyncio.get_running_loop()
        done: asyncio.Future[None] = loop.create_future()
        done.add_done_callback(lambda over: over.cancelled() or over.exception())
        try:
            self._queue.put_nowait(_Write(statements, done, loop))
        except queue.Full:
            raise Unavailable("the node's local state has too many writes waiting") from None
        # a write that has started cannot be cancelled: the caller must know whether it is on disk
        await asyncio.shield(done)

    def _write_all(self, connection: sqlite3.Connection) -> None:
        """The writer thread: it puts all queued writes into one transaction."""
        ending = False
        while not ending:
            first = self._queue.get()
            batch = [first] if first is not None else []
            ending = first is None
            while not self._queue.empty():
                more = self._queue.get_nowait()
                ending = ending or more is None
                if more is not None:
                    batch.append(more)
            if batch:
                self._commit(connection, batch)
        connection.close()

    def _commit(self, connection: sqlite3.Connection, batch: list[_Write]) -> None:
        error: Exception | None = None
        try:
            connection.execute("BEGIN IMMEDIATE")
            for write in batch:
                for sql, values in write.statements:
                    connection.execute(sql, values)
            connection.execute("COMMIT")
        except sqlite3.Error as caught:
            error = caught
            if connection.in_transaction:
                with suppress(sqlite3.Error):  # without this thread, all writers would wait for ever
                    connection.execute("ROLLBACK")
        for write in batch:
            self._answer(write, error)

    def _answer(self, write: _Write, error: Exception | None) -> None:
        def finish() -> None:
            if write.done.done():
                return
            if error is None:
                write.done.set_result(None)
            else:
                write.done.set_exception(error)

        try:
            write.loop.call_soon_threadsafe(finish)
        except RuntimeError:
            log.debug("the loop that asked for a write of the node's state is gone")

    def close(self) -> None:
        """Write everything in the queue and close the file. Blocking, short. Idempotent."""
        if self._thread is None:
            return
        self._queue.put(None)
        self._thread.join()
        self._thread = None


def _put(table: str, key: str, value: Any) -> Statement:
    data = encode(value)
    return (f"INSERT OR REPLACE INTO {table} VALUES (?, ?, ?)", (key, data, zlib.crc32(data)))  # noqa: S608
