"""The record of a set: a variable that lists what the set has created, and whose lock admits one `apply` at a time."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from daemon.api import variables as api
from daemon.cli.apply.resources import KINDS, Key
from daemon.cli.session import Session
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.variable import VariableLock, check_items

#: a killed command blocks the others for this long.
_TTL_S = 30
_WAIT_S = 600.0
#: `create_index` of an object that existed before the set declared it.
ADOPTED = -1


class Entry(NamedTuple):
    """What the set knows of one object."""

    #: 0: the set creates it, or has done so without learning the index.
    create_index: int = ADOPTED
    #: of a batch job that was submitted, so that it is not run again after its garbage collection.
    digest: str = ""


class Record:
    """Reads itself when it is created."""

    def __init__(self, session: Session, name: str) -> None:
        self._session = session
        self.path = f"encamp/apply/{name}"
        self._lock_id = ""
        self._renewed_s = 0.0
        self.entries: dict[Key, Entry] = {}
        #: for people: `source`, `commit` and `error`.
        self.notes: dict[str, str] = {}
        self._read()

    def _read(self) -> None:
        found = self._session.call(api.VARIABLE_GET, path=self.path, allow_stale=False).variable
        self._stored = found.items if found is not None else {}
        self.entries, self.notes = {}, {}
        for name, value in self._stored.items():
            index, _, digest = value.partition(" ")
            if (
                name.count("/") >= 3
                and name.partition("/")[0] in KINDS
                and index.removeprefix("-").isdecimal()
            ):
                self.entries[Key(*name.split("/", 3))] = Entry(int(index), digest)
            else:
                self.notes[name] = value

    def save(self) -> None:
        """Write it, if it has changed. Raises: InvalidInput, Conflict."""
        items = {name: value for name, value in self.notes.items() if value}
        items |= {
            "/".join(key): f"{each.create_index} {each.digest}".strip() for key, each in self.entries.items()
        }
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
