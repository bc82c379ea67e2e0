"""The record of a set: a variable that lists what the set has created, and whose lock admits one `apply` at a time."""

import time
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import NamedTuple

from daemon.api import variables as api
from daemon.api.regions import REGION_LIST
from daemon.cli.apply.resources import KINDS, Key
from daemon.cli.connection.session import Session
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobHealth
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.security.variable import APPLY_RECORDS, VariableLock, check_items

#: a killed command blocks the others for this long.
_TTL_S = 30
_WAIT_S = 600.0
#: `create_index` of an object that existed before the set declared it.
ADOPTED = -1
#: `outcome` of a batch job whose end no run has seen.
SUBMITTED = "submitted"


class Entry(NamedTuple):
    """What the set knows of one object."""

    #: 0: the set creates it, or has done so without learning the index.
    create_index: int = ADOPTED
    #: the digest of a submitted batch job, so that it is not run again after its garbage collection.
    digest: str = ""
    #: the result of that job: complete, failed or SUBMITTED.
    outcome: str = JobHealth.COMPLETE

    def __str__(self) -> str:
        """As it is stored."""
        outcome = "" if self.outcome == JobHealth.COMPLETE else self.outcome
        return f"{self.create_index} {self.digest} {outcome}".strip()


def parse(items: Mapping[str, str], region: str, home: str) -> tuple[dict[Key, Entry], dict[str, str]]:
    """The entries and the notes of a record that is stored in `region`, with the keys of a set in `home`."""
    entries: dict[Key, Entry] = {}
    notes = {}
    for name, value in items.items():
        index, *more = value.split(" ")
        if (
            name.count("/") < 3
            or name.partition("/")[0] not in KINDS
            or not index.removeprefix("-").isdecimal()
        ):
            notes[name] = value
            continue
        key, entry = Key(*name.split("/", 3)), Entry(int(index), *more[:2])
        if key.namespace:
            key = key._replace(region=key.region or region).seen_from(home)
        # version 0.3 spelled the region as the file did, so it may have two entries for one job
        other = entries.get(key, entry)
        entries[key] = max(entry, other)._replace(digest=max(entry, other).digest or min(entry, other).digest)
    return entries, notes


class Record:
    """Reads itself when it is created."""

    def __init__(self, session: Session, name: str) -> None:
        self._session = session
        self.path = APPLY_RECORDS + name
        known, asked = session.call(REGION_LIST, region=""), session.settings.region
        self.regions = known.regions
        #: the region that stores the record. `global` stands for the agent's, unless there is one of that name.
        self.home = asked if any(each.name == asked for each in known.regions) else known.region
        self._lock_id = ""
        self._renewed_s = 0.0
        self.entries: dict[Key, Entry] = {}
        #: for people: `source`, `commit` and `error`. `pruning`: the mark of the run that has yet to remove something.
        #: `reverted`: the jobs that `-heal` leaves alone until the next commit, one on each line.
        self.notes: dict[str, str] = {}
        self._read()

    def _read(self) -> None:
        found = self._session.call(api.VARIABLE_GET, path=self.path, allow_stale=False).variable
        self._stored = found.items if found is not None else {}
        self.entries, self.notes = parse(self._stored, self.home, self.home)

    def save(self) -> None:
        """Write it, if it has changed. Raises: InvalidInput, Conflict."""
        items = {name: value for name, value in self.notes.items() if value}
        items |= {"/".join(key): str(each) for key, each in self.entries.items()}
        if items == self._stored:
            return
        try:
            check_items(items)
        except InvalidInput as error:
            raise InvalidInput(f"the set is too large for its record; split the folder: {error}") from None
        self._session.call(api.VARIABLE_PUT, path=self.path, items=items, lock_id=self._lock_id)
        self._stored = items

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Wait for the lock, and read the record again. Raises: Conflict."""
        lock = VariableLock(id=str(uuid.uuid4()), ttl_ns=_TTL_S * NS_PER_S, lock_delay_ns=0)
        until_s, is_told = time.monotonic() + _WAIT_S, False
        while not self._acquire(lock):
            if time.monotonic() > until_s:
                raise Conflict(
                    f"another `encamp apply` has held the lock on the variable {self.path} for too long"
                )
            if not is_told:
                self._session.console.note("Another `encamp apply` works on this set; waiting for it.")
            is_told = True
            time.sleep(0.5)
        try:
            self._read()
            yield
        finally:
            self._lock_id = ""
            # otherwise it expires
            with suppress(EncampError):
                self._session.call(api.VARIABLE_RELEASE, path=self.path, lock_id=lock.id)

    def _acquire(self, lock: VariableLock) -> bool:
        try:
            self._session.call(api.VARIABLE_ACQUIRE, path=self.path, lock=lock)
        except Conflict:
            return False
        self._lock_id, self._renewed_s = lock.id, time.monotonic()
        return True

    def keep_lock(self) -> None:
        """Call this before each step. Raises: Conflict, when another command may have the lock."""
        if self._lock_id and time.monotonic() > self._renewed_s + _TTL_S / 5:
            try:
                self._session.call(api.VARIABLE_RENEW, path=self.path, lock_id=self._lock_id)
            except EncampError as error:
                raise Conflict(f"the lock of the set was lost ({error}); run the command again") from None
            self._renewed_s = time.monotonic()
