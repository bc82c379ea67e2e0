"""The files of the log archive: a folder for each terminated allocation. Blocking; one thread at a time changes it.

Theory: when an allocation ends, its logs get hard links here, which cost no room and outlast its directory. Above the
budget, the job with the most bytes loses its oldest logs, so that a noisy job does not displace those of the others.
"""

import logging
import os
import re
import shutil
import stat
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from daemon.model.monitoring.log_archive import RETENTION_NS, ArchivedLogs
from plugins import mounts
from plugins.folder import Folder
from plugins.logs.times import index_name
from plugins.private import private_directory, replace_private_file, stored_json

log = logging.getLogger("encamp.node")

FOLDER = ".logs"
_RECORD, _GAPS = "record.json", "gaps.json"
_LOG_NAME = re.compile(r"(.+)\.(stdout|stderr)\.([0-9]{1,18})")
#: counted for each allocation besides its files. It covers the folder and the record, and bounds their number.
_OVERHEAD_BYTES = 32 << 10
#: a task can create any number of files with the names of logs.
_FILES_MAX = 1000

JobKey = tuple[str, str]


class _Record(msgspec.Struct, frozen=True, gc=False):
    logs: ArchivedLogs
    size_bytes: int


class LogArchive:
    """In the directory of all allocations, because a hard link cannot leave its file system."""

    def __init__(self, alloc_dir: Path, budget_bytes: int) -> None:
        self._alloc_dir = alloc_dir
        self.root = alloc_dir / FOLDER
        self.budget_bytes = budget_bytes
        self._records: dict[str, _Record] = {}
        self._used: Counter[JobKey] = Counter()
        #: by job: the newest logs that it has lost, wholly or in part, before their time.
        self.gaps: dict[JobKey, ArchivedLogs] = {}

    def load(self) -> None:
        """Remove the folders that a crash has left without a record."""
        lost = stored_json(self.root / _GAPS, list[ArchivedLogs]) or []
        self.gaps = {logs.key: logs for logs in lost}
        for folder in self.root.glob("*/"):
            try:
                self._note(msgspec.json.decode((folder / _RECORD).read_bytes(), type=_Record))
            except FileNotFoundError, msgspec.MsgspecError:
                shutil.rmtree(folder, ignore_errors=True)
            except OSError as error:
                log.warning("cannot read the archived logs in %s: %s", folder, error)

    def all(self) -> list[ArchivedLogs]:
        return [record.logs for record in list(self._records.values())]

    def get(self, alloc_id: str) -> ArchivedLogs | None:
        record = self._records.get(alloc_id)
        return None if record is None else record.logs

    @property
    def used_bytes(self) -> int:
        return self._used.total()

    def add(self, logs: ArchivedLogs, tasks: Collection[str]) -> None:
        """Idempotent. A failure becomes a gap."""
        if logs.alloc_id in self._records:
            return
        try:
            private_directory(self.root)
            with Folder.at(self.root) as root, root.make(logs.alloc_id, 0o700) as target:
                streams: set[tuple[str, str]] = set()
                with suppress(FileNotFoundError, NotADirectoryError), self._original(logs) as source:
                    streams = _link_logs(source, target, tasks)
                self._store(replace(logs, streams=tuple(sorted(streams))), target)
        except OSError as error:
            log.warning("the logs of allocation %s will end with its directory: %s", logs.alloc_id, error)
            self.remove([logs])
            self._note_gaps([logs])

    def sync(self) -> None:
        """Make all that was added survive a power loss."""
        with suppress(OSError), Folder.at(self.root) as root:
            mounts.sync(root)

    def remove(self, unwanted: Iterable[ArchivedLogs]) -> None:
        for logs in unwanted:
            self._forget(logs)
            shutil.rmtree(self.root / logs.alloc_id, ignore_errors=True)

    def expire(self, now_ns: int) -> None:
        oldest_ns = now_ns - RETENTION_NS
        self.remove(logs for logs in self.all() if logs.ended_ns < oldest_ns)
        self.gaps = {key: logs for key, logs in self.gaps.items() if logs.ended_ns >= oldest_ns}

    def shrink(self, limit_bytes: int, spared: Collection[str] = ()) -> list[ArchivedLogs]:
        """Delete logs until at most so much is used, or only `spared` allocations are left. Returns the affected."""
        excess = self.used_bytes - limit_bytes
        if excess <= 0:
            return []
        queues: defaultdict[JobKey, deque[ArchivedLogs]] = defaultdict(deque)
        for logs in sorted(self.all(), key=lambda logs: logs.ended_ns):
            if logs.alloc_id not in spared:
                queues[logs.key].append(logs)
        affected = []
        while queues and excess > 0:
            key = max(queues, key=self._used.__getitem__)
            before = self._used[key]
            affected.append(queues[key][0])
            if not self._trim(queues[key][0]):
                self._evict(queues[key].popleft())
            if not queues[key]:
                del queues[key]
            excess -= before - self._used[key]
        self._note_gaps(affected)
        return affected

    def _trim(self, logs: ArchivedLogs) -> bool:
        """Delete the oldest rotated file, because the end of a log says most. False: there is none."""
        with suppress(OSError), Folder.at(self.root / logs.alloc_id) as folder:
            files = _log_files(folder)
            newest = {(file[1], file[2]): file for file in files}
            if oldest := next((file for file in files if file not in newest.values()), None):
                names = set(_with_index(oldest)).intersection(folder.names())
                for name in names:
                    os.unlink(name, dir_fd=folder.fd)
                self._unlink_originals(logs, names)
                self._store(logs, folder)
                return True
        return False

    def _evict(self, logs: ArchivedLogs) -> None:
        with suppress(OSError), Folder.at(self.root / logs.alloc_id) as folder:
            self._unlink_originals(logs, set(folder.names()) - {_RECORD})
        self.remove([logs])

    def _unlink_originals(self, logs: ArchivedLogs, names: set[str]) -> None:
        with suppress(OSError), self._original(logs) as folder:
            for name in names.intersection(folder.names()):
                os.unlink(name, dir_fd=folder.fd)

    def _original(self, logs: ArchivedLogs) -> Folder:
        with Folder.at(self._alloc_dir / logs.alloc_id) as root:
            return root.reach(("alloc", "logs"))

    def _store(self, logs: ArchivedLogs, folder: Folder) -> None:
        size = sum(folder.look(name).st_blocks * 512 for name in folder.names() if name != _RECORD)
        record = _Record(logs, _OVERHEAD_BYTES + size)
        folder.write(_RECORD, msgspec.json.encode(record), 0o600)
        self._note(record)

    def _note(self, record: _Record) -> None:
        before = self._records.get(record.logs.alloc_id)
        self._records[record.logs.alloc_id] = record
        self._used[record.logs.key] += record.size_bytes - (before.size_bytes if before else 0)

    def _forget(self, logs: ArchivedLogs) -> None:
        if (record := self._records.pop(logs.alloc_id, None)) is not None:
            self._used[logs.key] -= record.size_bytes
            if not self._used[logs.key]:
                del self._used[logs.key]

    def _note_gaps(self, lost: list[ArchivedLogs]) -> None:
        if not lost:
            return
        by_time = sorted([*self.gaps.values(), *lost], key=lambda logs: logs.ended_ns)
        self.gaps = {logs.key: logs for logs in by_time}
        # on a full disk, the gaps are known until the agent ends
        with suppress(OSError):
            replace_private_file(self.root / _GAPS, msgspec.json.encode(list(self.gaps.values())), sync=False)


def _log_files(folder: Folder) -> list[re.Match[str]]:
    """The oldest of each stream first."""
    return sorted(filter(None, map(_LOG_NAME.fullmatch, folder.names())), key=lambda file: int(file[3]))


def _with_index(file: re.Match[str]) -> tuple[str, str]:
    return file[0], index_name(f"{file[1]}.{file[2]}", int(file[3]))


def _link_logs(source: Folder, target: Folder, tasks: Collection[str]) -> set[tuple[str, str]]:
    """Returns the streams that are not empty. Raises: OSError."""
    streams = set()
    for file in _log_files(source)[-_FILES_MAX:]:
        if file[1] not in tasks or not _has_data(source, file[0]):
            continue
        streams.add((file[1], file[2]))
        for name in _with_index(file):
            with suppress(FileNotFoundError, FileExistsError):
                if _has_data(source, name):
                    os.link(name, name, src_dir_fd=source.fd, dst_dir_fd=target.fd, follow_symlinks=False)
    return streams


def _has_data(folder: Folder, name: str) -> bool:
    facts = folder.look(name)
    return stat.S_ISREG(facts.st_mode) and facts.st_size > 0
