"""Backups: writes the state into a folder at regular intervals, and keeps only the newest files.

Theory: every server with this setting writes its own backups, followers too, so that some survive the loss of machines.
The name of a backup contains its time, so a restarted server knows when the next one is due.
"""

import asyncio
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from daemon.config.settings import SnapshotSettings
from daemon.consensus.snapshot_file import FileWriter
from daemon.model.base import NS_PER_S
from daemon.server.clock import Clock
from daemon.state.snapshots.snapshot import StateSnapshot
from daemon.state.state import State
from daemon.state.tables import TOPICS

log = logging.getLogger("encamp.backup")

_NAME = re.compile(r"encamp-(\d{8}T\d{6}Z)-(\d+)\.snap")
_TIME = "%Y%m%dT%H%M%SZ"
#: a failed backup is tried again after at most this long.
RETRY_S = 60.0
#: how often a server that has just started checks whether its state is current.
POLL_S = 1.0


class Backups:
    """One per server. `run` is its task."""

    def __init__(
        self, state: State, config: SnapshotSettings, clock: Clock, is_current: Callable[[], bool]
    ) -> None:
        """`is_current`: the state is what the cluster has agreed on; just after a start it is not."""
        self._state = state
        self._is_current = is_current
        self._config = config
        self._directory = Path(config.directory)
        self._clock = clock
        self.newest_ns = 0
        #: why the last backup has failed.
        self.problem = ""

    async def run(self) -> None:
        """Write a backup whenever one is due. Never returns."""
        written = 0
        while True:
            if not self._is_current():
                await asyncio.sleep(min(POLL_S, self._config.interval_s))
                continue
            names = await asyncio.to_thread(self._names)
            self.newest_ns = int(max(map(_written_s, _backups(names)), default=0)) * NS_PER_S
            if max(map(self._state.table_index, TOPICS)) <= newest_index(names) <= self._state.index:
                # nothing has changed: another copy would only push out older ones
                await asyncio.sleep(min(RETRY_S, self._config.interval_s))
                continue
            wait_s = due_in_s(names, self._config.interval_s, self._clock.wall_ns())
            keys_index = self._state.variables.root_keys_index
            # after a rotation, the current cluster key cannot open earlier backups
            if wait_s > 0 and keys_index <= max(written, newest_index(names)):
                await asyncio.sleep(min(wait_s, RETRY_S))
                continue
            try:
                await self.write()
                written = keys_index
                self.problem = ""
            except OSError as error:
                self.problem = f"cannot write a backup to {self._directory}: {error}"
                log.error("%s", self.problem)
                await asyncio.sleep(min(RETRY_S, self._config.interval_s))

    async def write(self) -> Path:
        """Write one now, and drop the oldest. Raises: OSError."""
        snapshot = self._state.snapshot()
        path = self._directory / name_of(self._clock.wall_ns(), snapshot.index)
        await asyncio.to_thread(self._write, snapshot, path)
        log.info("backup of index %d written to %s", snapshot.index, path)
        return path

    def _write(self, snapshot: StateSnapshot, path: Path) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with FileWriter(path) as writer:
            for piece in snapshot.pieces():
                writer.add(piece)
            writer.finish()
        for name in superfluous(self._names(), self._config.retain):
            (self._directory / name).unlink(missing_ok=True)

    def _names(self) -> list[str]:
        try:
            return [path.name for path in self._directory.iterdir()]
        except OSError:
            # the attempt to write reports what is wrong
            return []


def name_of(time_ns: int, index: int) -> str:
    """The name of a backup; names sort by time."""
    return f"encamp-{datetime.fromtimestamp(time_ns // NS_PER_S, UTC).strftime(_TIME)}-{index}.snap"


def _backups(names: Iterable[str]) -> Iterator[str]:
    return (name for name in sorted(names) if _NAME.fullmatch(name))


def newest_index(names: Iterable[str]) -> int:
    """Index of the newest backup; -1: there is none."""
    found = _NAME.fullmatch(max(_backups(names), default=""))
    return int(found[2]) if found is not None else -1


def superfluous(names: Iterable[str], retain: int) -> list[str]:
    """Backups that are older than the newest `retain`. Other files are ignored."""
    return list(_backups(names))[:-retain]


def due_in_s(names: Iterable[str], interval_s: float, now_ns: int) -> float:
    """Seconds until the next backup; 0: now. One with a time in the future (a clock was wrong) does not count."""
    ages = [now_ns / NS_PER_S - _written_s(name) for name in _backups(names)]
    youngest = min((age for age in ages if age >= 0), default=interval_s)
    return max(0.0, interval_s - youngest)


def _written_s(name: str) -> float:
    return datetime.strptime(name.split("-")[1], _TIME).replace(tzinfo=UTC).timestamp()
