"""Decides what a node does with restic: its tags, its retention, and which snapshots it restores. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from daemon.api.volume_data import RepositoryOrder
from daemon.model.backup import BackupRepository, RepositoryAccess
from daemon.model.errors import Conflict, NotFound
from daemon.model.snapshots import OWN_SCHEDULE, Snapshot, of_one_cluster, taken_together
from daemon.model.volume import BACKUP, RESTORE, DynamicVolume, VolumeOperation
from daemon.server.controllers.volumes.repositories import find_target
from daemon.state.state import State

_CORRUPT = re.compile("ciphertext verification|invalid data|wrong data|corrupt")


class Members:
    """The records for which one record runs restic: the volumes of a backup, or the copies of a restore."""

    def __init__(self, state: State, performer: DynamicVolume) -> None:
        assert performer.operation is not None
        self._state = state
        self._performer = performer
        self._operation: VolumeOperation = performer.operation
        self._all = state.volumes.in_operation(self._operation.id)
        self.records = [each for each in self._all if bool(each.copy_of) == bool(performer.copy_of)]

    def repository(self, record: DynamicVolume) -> BackupRepository:
        assert record.operation is not None
        row = self._state.volumes.repositories.get(record.operation.repository)
        assert row is not None
        return row

    def order(self, record: DynamicVolume, access: RepositoryAccess, today: int) -> RepositoryOrder:
        """What the node does with one record's repository. Raises: InvalidInput, if the target was deleted."""
        assert record.operation is not None
        row = self.repository(record)
        writer = self._state.volumes.writer
        measured = tuple(each.id for each in row.details if each.size_bytes is not None)
        order = RepositoryOrder(storage_id=record.storage_id, access=access, measured=measured)
        if self._operation.kind != BACKUP:
            return replace(order, snapshot=record.operation.snapshot)
        target = find_target(self._state, row.target)
        verifies = bool(target.verify_data) or row.is_damaged
        schedule, keep = self._retention(record)
        return replace(
            order,
            cluster=writer.id,
            tags=(*writer.tags(target.name), f"backup={self._operation.id[:8]}", schedule),
            parts=row.due_parts(today) if verifies else (),
            checks_with_cache=not verifies,
            append_only=target.append_only,
            keep=keep if self._may_remove() else {},
            removable=writer.removable(target.name, row.listed, schedule),
        )

    def _retention(self, record: DynamicVolume) -> tuple[str, dict[str, int]]:
        """The schedule tag and the `keep` rules for a record's snapshot.

        A volume may be backed up along with another one, on that one's schedule. Such snapshots get a separate tag,
        so that they do not count against the volume's own `keep` rules.
        """
        own = record.backup
        leading = self._performer.backup
        assert own is not None and leading is not None
        if own.schedule == leading.schedule or not own.keep:
            return OWN_SCHEDULE, own.keep
        return f"schedule={self._performer.id[:8]}", leading.keep

    def _may_remove(self) -> bool:
        """Whether this backup may remove old snapshots.

        None are removed after a suspiciously small snapshot. A manual backup often follows an accident, so it removes
        snapshots only if there are no scheduled backups to do that.
        """
        assert self._performer.backup is not None
        if any(self.repository(each).shrunk for each in self.records):
            return False
        return self._operation.is_scheduled or not self._performer.backup.cron

    def stored(self) -> dict[str, str]:
        """By volume, the snapshots of this backup. Raises: Conflict."""
        found = taken_together(self._listings(), self._operation.id[:8])
        if not found:
            raise Conflict(
                "the repository does not list the new snapshot; check the node's clock and the storage"
            )
        return {name: each.id for name, each in found.items()}

    def vanished(self, listings: Mapping[str, Sequence[Snapshot]]) -> str:
        """Why a restore of the newest snapshots would get older ones, or "". `listings`: by storage id."""
        if self._operation.kind != RESTORE or self._operation.snapshot:
            return ""
        for record in self.records:
            known = self.repository(record).listed
            found = listings.get(record.storage_id)
            if known and found and found[-1].id != known[-1].id and found[-1].time_ns < known[-1].time_ns:
                return (
                    f'the newest snapshot of volume "{record.copy_of}", {known[-1].id}, is missing or damaged in '
                    f"the target; `-snapshot {found[-1].id}` restores an older one"
                )
        return ""

    def damaged(self, error: str) -> list[BackupRepository]:
        """The repositories in which restic has met corrupt data, by its message."""
        rows = map(self.repository, self.records)
        return [row for row in rows if row.folder in error and _CORRUPT.search(error)]

    def to_restore(self) -> tuple[dict[str, str], str]:
        """By volume, the snapshots to restore; and a warning. Raises: Conflict, NotFound."""
        wanted = self._operation.snapshot
        listings = self._listings()
        if wanted and len(listings) == 1:
            return dict.fromkeys(listings, wanted), ""
        if wanted:
            return {name: each.id for name, each in _same_backup(listings, wanted).items()}, ""
        return self._newest_to_restore(self._of_one_cluster(listings))

    def _newest_to_restore(self, listings: dict[str, list[Snapshot]]) -> tuple[dict[str, str], str]:
        """By volume, the snapshots to restore if the user has named none; and a warning. Raises: Conflict."""
        needs_one_moment = len(listings) > 1 and any(
            each.backup and each.backup.stop_tasks for each in self._all
        )
        chosen = taken_together(listings) if needs_one_moment else {}
        # volumes without a pause have schedules of their own, so their last common backup may be very old
        chosen = chosen or {name: listing[-1] for name, listing in listings.items()}
        warning = ""
        if len({each.backup_id or each.id for each in chosen.values()}) > 1:
            warning = (
                "each volume gets its newest snapshot, and these are from different moments; -snapshot chooses a "
                "common backup, if there is one"
            )
        elif newer := [name for name, listing in listings.items() if listing[-1] != chosen[name]]:
            warning = f"this is the newest backup that has all volumes; there are newer snapshots of {', '.join(newer)}"
        for record in self.records:
            _require_unsuspicious(self.repository(record), chosen[record.copy_of])
        return {name: each.id for name, each in chosen.items()}, warning

    def _listings(self) -> dict[str, list[Snapshot]]:
        return {each.copy_of or each.name: self.repository(each).listed for each in self.records}

    def _of_one_cluster(self, listings: Mapping[str, Sequence[Snapshot]]) -> dict[str, list[Snapshot]]:
        """The listings with only the snapshots of the cluster to restore from. Raises: NotFound."""
        everything = [snapshot for listing in listings.values() for snapshot in listing]
        target = self.repository(self._performer).target
        allowed = set(of_one_cluster(everything, self._operation.cluster, self._state.volumes.writer, target))
        found = {name: [each for each in own if each in allowed] for name, own in listings.items()}
        for name, own in found.items():
            if not own:
                raise NotFound(f'volume "{name}" has no snapshot to restore; -exclude leaves it out')
        return found


def _same_backup(listings: Mapping[str, Sequence[Snapshot]], wanted: str) -> dict[str, Snapshot]:
    """By volume, the snapshots that were taken together with the wanted one. Raises: NotFound, Conflict."""
    named = next((each for listing in listings.values() for each in listing if each.id == wanted[:8]), None)
    if named is None:
        raise NotFound(f"none of the volumes {', '.join(listings)} has the snapshot {wanted}")
    found = taken_together(listings, named.backup_id) if named.backup_id else {}
    if not found:
        raise Conflict(
            f"not all of the volumes {', '.join(listings)} have a snapshot from the same backup as {wanted}; choose "
            "another one, or leave out the newer volumes with -exclude"
        )
    return found


def _require_unsuspicious(row: BackupRepository, chosen: Snapshot) -> None:
    """Refuse a snapshot that is far smaller than one from before an unconfirmed shrinkage. Raises: Conflict."""
    if not row.shrunk:
        return
    earlier = [each for each in row.listed if each.time_ns < row.snapshots.get(row.shrunk, 0)]
    if larger := next((each for each in reversed(earlier) if chosen.is_far_smaller_than(each)), None):
        raise Conflict(
            f'the newest snapshot of volume "{row.volume_name}", {chosen.id}, is far smaller than {larger.id}; choose '
            f"one from `encamp volume backups {row.volume_name}` with -snapshot"
        )
