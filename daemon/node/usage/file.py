"""The SQLite file of the usage history. All methods block.

Theory: buckets are ordered by time first. So a minute's write touches a few pages at the end, whatever the number of
tasks, and old data leaves at the beginning. A query looks up each bucket of a series by its time. The file is opened
for each use, so it holds no memory, and may be deleted at any time.
"""

# ruff: noqa: S608 - only this module's constants become SQL; all values are parameters

import errno
import logging
import shutil
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from daemon.api.usage import ReadUsageRequest, ReadUsageResponse, TaskHistory
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.failure import FAILURES_KEPT_NS
from daemon.model.monitoring.usage import KEPT_S, MINUTE_S, QUARTER_S, SUMS, TASKS_MAX, Bucket, Window
from daemon.node.usage.core import Key, Unwritten, curve_buckets

log = logging.getLogger("encamp.node")

_PAGE_BYTES = 4096
#: the last free space of a disk is left to tasks and to the node's state.
_FREE_MIN_BYTES = 32 << 20
#: how far the end of a run may be from the time that a query names.
_SKEW_S = 120

_KEY, _FIELDS = ", ".join(Key._fields), ", ".join(Bucket._fields)
_SUMS, _MAXIMA = Bucket._fields[:SUMS], Bucket._fields[SUMS:]
_SCHEMA = f"""
    PRAGMA page_size = {_PAGE_BYTES}; PRAGMA auto_vacuum = FULL; BEGIN;
    CREATE TABLE series (
        id INTEGER PRIMARY KEY AUTOINCREMENT, {_KEY}, first, last, kernel_peak, oom, lacks_peak, UNIQUE ({_KEY}));
    CREATE INDEX series_last ON series (last);
    CREATE TABLE buckets_{MINUTE_S} (time INT, series INT, {_FIELDS}, PRIMARY KEY (time, series)) WITHOUT ROWID;
    CREATE TABLE buckets_{QUARTER_S} (time INT, series INT, {_FIELDS}, PRIMARY KEY (time, series)) WITHOUT ROWID;
    CREATE TABLE curves (series INT, kind, time, curve, UNIQUE (series, kind));
    CREATE INDEX curves_time ON curves (time);
    CREATE TABLE losses (time);
    PRAGMA user_version = 1; COMMIT"""
_KEPT_S = {f"buckets_{step}": kept_s for step, kept_s in KEPT_S.items()} | {
    "curves": FAILURES_KEPT_NS // NS_PER_S
}
_PUT_SERIES = f"""
    INSERT INTO series VALUES (NULL{", ?" * (len(Key._fields) + 5)}) ON CONFLICT ({_KEY}) DO UPDATE SET
    first = min(first, excluded.first), last = max(last, excluded.last),
    kernel_peak = max(kernel_peak, excluded.kernel_peak), oom = max(oom, excluded.oom),
    lacks_peak = max(lacks_peak, excluded.lacks_peak)"""
_GET_SERIES = f"SELECT id FROM series WHERE {' AND '.join(f'{name} = ?' for name in Key._fields)}"
_PUT_BUCKET = f"""
    INSERT INTO buckets_{{}} VALUES (?, ?{", ?" * len(Bucket._fields)}) ON CONFLICT (time, series) DO UPDATE SET
    {", ".join(f"{name} = {name} + excluded.{name}" for name in _SUMS)},
    {", ".join(f"{name} = max({name}, excluded.{name})" for name in _MAXIMA)}"""
_MERGED = ", ".join([*(f"sum({name})" for name in _SUMS), *(f"max({name})" for name in _MAXIMA)])
# a launch belongs to the parent that is older than it
_CHOSEN = """
    WITH RECURSIVE chosen AS (
        SELECT * FROM series WHERE namespace = :namespace AND job_id = :job_id AND :launch_id IN ('', launch_id)
        AND (:ended OR CASE launch_id WHEN :launch_id THEN created = :created ELSE created > :created END)
        AND :group IN ('', task_group) AND :task IN ('', task) AND substr(alloc_id, 1, length(:alloc)) = :alloc
        AND last >= :since AND first < :until)"""
_BUCKETS = f"""{_CHOSEN},
    times (series, time, last) AS (
        SELECT id, max(first, :since) / {{stored}} * {{stored}}, min(last, :until - 1) FROM chosen
        UNION ALL SELECT series, time + {{stored}}, last FROM times WHERE time + {{stored}} <= last)
    SELECT {{columns}} FROM times CROSS JOIN buckets_{{stored}} USING (time, series) GROUP BY 1"""


class UsageFile:
    """Its methods raise OSError or sqlite3.Error. A damaged file is replaced, so that the next call succeeds."""

    def __init__(self, path: Path, limit_mb: int) -> None:
        self._path = path
        self._pages_max = (limit_mb << 20) // _PAGE_BYTES

    def _connect(self) -> sqlite3.Connection:
        self._path.touch(0o600)
        return sqlite3.connect(self._path)

    @contextmanager
    def _opened(self, now: int) -> Iterator[sqlite3.Connection]:
        try:
            with closing(self._connect()) as db, db:
                if not _one(db, "PRAGMA user_version"):
                    db.executescript(_SCHEMA)
                yield db
        except sqlite3.DatabaseError as error:
            # SQLITE_ERROR: a table or a column is missing
            damage = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
            if getattr(error, "sqlite_errorcode", 0) & 0xFF in damage:
                kept = self._path.replace(self._path.with_suffix(".damaged"))
                log.warning(
                    "the usage history is damaged (%s), and starts again; you can delete %s", error, kept
                )
                with closing(self._connect()) as db, db:
                    db.executescript(_SCHEMA).execute("INSERT INTO losses VALUES (?)", (now,))
            raise

    def write(self, unwritten: Mapping[Key, Unwritten], now: int, lost_at: int = 0) -> None:
        """Add all or nothing, and delete what is too old or too much. `lost_at`: when readings were last dropped."""
        if shutil.disk_usage(self._path.parent).free < _FREE_MIN_BYTES:
            raise OSError(errno.ENOSPC, "the disk is nearly full")
        with self._opened(now) as db:
            if lost_at:
                db.execute("INSERT INTO losses VALUES (?)", (lost_at,))
            rows = []
            for key, new in unwritten.items():
                if not new.minutes:
                    continue
                peaks = new.kernel_peak_kib, new.oom_kib, new.lacks_final_peak
                db.execute(_PUT_SERIES, (*key, min(new.minutes), max(new.minutes), *peaks))
                series = _one(db, _GET_SERIES, key)
                rows += [(time, series, bucket) for time, bucket in new.minutes.items()]
                for kind, curve in new.curves.items():
                    row = series, kind, curve[-3], msgspec.msgpack.encode(curve)
                    db.execute("REPLACE INTO curves VALUES (?, ?, ?, ?)", row)
            rows.sort()
            for step in KEPT_S:
                db.executemany(
                    _PUT_BUCKET.format(step), ((at - at % step, id_, *each) for at, id_, each in rows)
                )
            self._trim(db, now)

    def _trim(self, db: sqlite3.Connection, now: int) -> None:
        for table, kept_s in _KEPT_S.items():
            _delete_oldest(db, table, now - kept_s)
        while _one(db, "PRAGMA page_count") - _one(db, "PRAGMA freelist_count") > self._pages_max:
            # all tables lose the same share of their time
            oldest = {table: _one(db, f"SELECT min(time) FROM {table}") for table in _KEPT_S}
            shares = [((now - at) / _KEPT_S[table], table) for table, at in oldest.items() if at is not None]
            if not shares:
                break
            _delete_oldest(db, max(shares)[1], 2**62)

    def read(self, request: ReadUsageRequest, now: int) -> ReadUsageResponse:
        """The history that a server asks for."""
        with self._opened(now) as db:
            asked = {
                "namespace": request.namespace, "job_id": request.job_id, "launch_id": request.launch_id,
                "created": request.created, "group": request.group, "task": request.task, "alloc": request.alloc,
                "ended": request.ended, "since": request.since, "until": request.until,
                "for_sizing": request.for_sizing,
            }  # fmt: skip
            found = db.execute(
                f"""{_CHOSEN} SELECT task_group, task, count(*), min(first), max(last), max(kernel_peak), max(oom),
                max(lacks_peak) FROM chosen GROUP BY 1, 2 ORDER BY 1, 2
                LIMIT {-1 if request.for_sizing else TASKS_MAX + 1}""",
                asked,
            ).fetchall()
            window = Window(request.since, request.until, request.step)
            if not request.step:
                first = min((row[3] for row in found), default=0)
                window = Window.of(max(request.since, first), request.until, now)
            tasks = [_task(db, asked | window._asdict(), row) for row in found]
            if request.ended and len(tasks) == 1 and tasks[0].buckets and (curve := _curve(db, asked)):
                window, buckets = curve_buckets(curve, max(tasks[0].buckets.items())[1])
                tasks = [replace(tasks[0], buckets=buckets)]
            has_lost = _one(db, "SELECT count(*) FROM losses WHERE time > :since", asked)
        problem = "it has lost some history to a damaged file or a full disk" if has_lost else ""
        return ReadUsageResponse(**window._asdict(), tasks=tuple(tasks), problem=problem)


def _one(db: sqlite3.Connection, query: str, values: Any = ()) -> Any:
    return db.execute(query, values).fetchone()[0]


def _delete_oldest(db: sqlite3.Connection, table: str, before: int) -> None:
    """Only a quarter of an hour at a time, so that a clock which is briefly wrong does not erase the history."""
    db.execute(
        f"DELETE FROM {table} WHERE time < min(?, (SELECT min(time) FROM {table}) + {QUARTER_S})", (before,)
    )
    db.execute(f"DELETE FROM series WHERE last < coalesce((SELECT min(time) FROM buckets_{QUARTER_S}), 1e18)")


def _task(db: sqlite3.Connection, asked: dict[str, Any], row: tuple[Any, ...]) -> TaskHistory:
    group, task, allocations, first, last, kernel_peak, oom, lacks_peak = row
    stored = MINUTE_S if asked["step"] % QUARTER_S else QUARTER_S

    def select(columns: str) -> sqlite3.Cursor:
        return db.execute(
            _BUCKETS.format(stored=stored, columns=columns), asked | {"group": group, "task": task}
        )

    cpu = select("(cpu / max(1, seconds) + 4) / 5 * 5, sum(seconds)") if asked["for_sizing"] else ()
    buckets = {time: Bucket(*rest) for time, *rest in select(f"time / :step * :step, {_MERGED}")}
    return TaskHistory(
        group=group, task=task, allocations=allocations, first=max(first, asked["since"]), last=last, buckets=buckets,
        cpu_seconds=dict(cpu), kernel_peak_kib=kernel_peak, oom_kib=oom, lacks_final_peak=bool(lacks_peak),
    )  # fmt: skip


def _curve(db: sqlite3.Connection, asked: dict[str, Any]) -> list[int]:
    row = db.execute(
        f"""{_CHOSEN} SELECT curve, abs(time - :ended) AS apart FROM chosen JOIN curves ON series = id
        WHERE apart <= {_SKEW_S} ORDER BY apart""",
        asked,
    ).fetchone()
    return msgspec.msgpack.decode(row[0], type=list[int]) if row else []
