"""Restoring: reads a state from a store, and the entries that come after it.

Theory: it starts from the newest snapshot that can be read. A damaged snapshot is skipped only if the log reaches back
to an older one, so that no entry in between is missing.
Runs in the writer's thread, and uses only the store.
"""

import logging
from typing import NamedTuple

from daemon.consensus.logstore import LogStore, StoreCorrupt
from daemon.consensus.port import Entry, SnapshotMark
from daemon.model.errors import EncampError
from daemon.state.state import State

_log = logging.getLogger("encamp.log")


class Restored(NamedTuple):
    """A state, and the entries on disk after it."""

    state: State
    mark: SnapshotMark
    entries: list[Entry]


def restore(store: LogStore, state_type: type[State]) -> Restored:
    """The newest state that the store can provide.

    Raises: StoreCorrupt with the problem and what to do.
    """
    state, mark, faults = _newest_snapshot(store, state_type)
    if store.first_index > mark.index + 1:
        found = (
            f"the newest usable snapshot ends at {mark.index}" if mark.index else "no snapshot can be used"
        )
        because = f" ({faults[0]})" if faults else ""
        raise StoreCorrupt(
            f"the log {store.where} begins at entry {store.first_index}, but {found}{because}: entries in "
            "between are missing. Restore the directory from a backup; or, if other "
            "servers of the cluster are alive, move it away and let this server join as a new one.",
            path=store.where,
        )
    if store.last_index < mark.index:
        raise StoreCorrupt(
            f"the log {store.where} ends at entry {store.last_index}, before its snapshot at {mark.index}: the "
            "log is older than the snapshot. Restore the whole directory from one backup.",
            path=store.where,
        )
    return Restored(state, mark, store.slice(mark.index + 1, store.last_index))


def _newest_snapshot(
    store: LogStore, state_type: type[State]
) -> tuple[State, SnapshotMark, list[EncampError]]:
    faults: list[EncampError] = []
    for mark in store.snapshots():
        try:
            return state_type.restore(store.read_snapshot(mark)), mark, faults
        except EncampError as error:
            faults.append(error)
            _log.error(
                "snapshot at entry %d of %s cannot be used: %s; looking for an older one",
                mark.index,
                store.where,
                error,
            )
    return state_type(), SnapshotMark(index=0, term=0), faults
