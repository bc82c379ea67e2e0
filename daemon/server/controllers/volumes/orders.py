"""Decides what a node does with restic: its tags, its retention, and which snapshots it restores. Pure."""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC
from functools import cached_property

from msgspec.structs import replace

from daemon.api.volume_data import RepositoryOrder
from daemon.model.errors import Conflict, NotFound
from daemon.model.storage.backup import DAY_NS, BackupRepository, RepositoryAccess
from daemon.model.storage.local_data import data_paths, leaves_anonymous_volume_unused
from daemon.model.storage.path_mounts import is_reached_by_path, subpath_in
from daemon.model.storage.snapshots import (
    LINE,
    OWN_SCHEDULE,
    Release,
    Snapshot,
    of_one_cluster,
    taken_together,
)
from daemon.model.storage.volume import BACKUP, RESTORE, DynamicVolume, VolumeOperation, anonymous_name
from daemon.model.wording import iso
from daemon.server.controllers.volumes.repositories import expected_storage, find_target
from daemon.state.state import State

#: for so long, the backup from before an update outlasts `keep`.
_ROLLBACK_DAYS = 14
_CORRUPT = re.compile("ciphertext verification|invalid data|wrong data|corrupt")


class Members:
    """The records for which one record runs restic: the volumes of a backup, or the copies of a restore."""

    def __init__(self, state: State, performer: DynamicVolume) -> None:
        assert performer.operation is not None
        self._state = state
        self._performer = performer
        self._operation: VolumeOperation = performer.operation
        self._all = state.volumes.in_operation(self._operation.id)
        #: also those of other nodes. A restore chooses its snapshots for all of them.
        self._alike = [each for each in self._all if bool(each.copy_of) == bool(performer.copy_of)]
        self.records = [each for each in self._alike if each.node_id == performer.node_id]

    @property
    def is_first(self) -> bool:
        """Whether no other node has performed the current step."""
        return not any(each.operation and each.operation.is_step_done for each in self._alike)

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
            may_be_empty = record.copy_of in self._unused
            return replace(order, snapshot=record.operation.snapshot, may_be_empty=may_be_empty)
        target = find_target(self._state, row.target)
        verifies = bool(target.verify_data) or row.is_damaged
        schedule, keep = self._retention(record)
        return replace(
            order,
            expected=expected_storage(self._state, target, row),
            cluster=writer.id,
            tags=self.tags(record),
            parts=row.due_parts(today) if verifies else (),
            checks_with_cache=not verifies,
            append_only=target.append_only,
            keep=keep if self._may_remove() else {},
            removable=writer.removable(target.name, row.listed, schedule),
            spared=self._for_rollbacks(row, today),
        )

    def tags(self, record: DynamicVolume) -> tuple[str, ...]:
        """Those of a snapshot that is taken now."""
        schedule, _ = self._retention(record)
        database = self._state.databases.in_volume(record) if record.is_in_base_backup else None
        return (
            *self._state.volumes.writer.tags(self.repository(record).target),
            f"backup={self._operation.id[:8]}",
            schedule,
            *self._release_tags(record),
            *([f"{LINE}={database.archive.line}"] if database is not None else ()),
        )

    def _for_rollbacks(self, row: BackupRepository, today: int) -> tuple[str, ...]:
        """The tags of the last backup under each earlier version, and of those of deployments, unless old."""
        backup_ids = {}
        for snapshot in row.listed:
            if snapshot.backup_id and snapshot.time_ns // DAY_NS + _ROLLBACK_DAYS >= today:
                for release in snapshot.releases:
                    earlier = self._state.job_versions(row.namespace, release.job_id)[1:]
                    if any(release.is_of(job) and release.version == job.version for job in earlier):
                        backup_ids[release.job_id, release.version] = snapshot.backup_id
                    records = self._state.releases(row.namespace, release.job_id).records
                    if any(record.backup.get(row.volume_name) == snapshot.id for record in records):
                        backup_ids[snapshot.id, -1] = snapshot.backup_id
        return tuple(sorted({f"backup={backup_id}" for backup_id in backup_ids.values()}))

    def _release_tags(self, record: DynamicVolume) -> list[str]:
        """The current versions, also during a deployment: a migration may have converted the data already."""
        state = self._state
        writers = {
            *state.volumes.bound_jobs(record),
            *(writer.job_id for writer in state.volumes.writers(record)),
        }
        jobs = (state.job(record.namespace, job_id) for job_id in sorted(writers))
        return [Release.of(job).tag for job in jobs if job is not None and job.run is None]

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
        if any(self.repository(each).shrunk for each in self._all):
            return False
        return self._operation.is_scheduled or not self._performer.backup.cron

    def stored(self) -> dict[str, str]:
        """By volume, the snapshots of this backup. Raises: Conflict."""
        found = taken_together(self._listings(self.records), self._operation.id[:8])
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
        """By volume, the snapshots to restore, with "" for one that stays empty; and a warning.

        Raises: Conflict, NotFound.
        """
        wanted = self._operation.snapshot
        listings = self._listings(self._alike)
        if wanted and len(listings) == 1:
            return dict.fromkeys(listings, wanted), ""
        used = {name: listing for name, listing in listings.items() if name not in self._unused}
        if wanted:
            named = _find(listings, wanted)
            chosen, warning = _same_backup(used, named), ""
        else:
            restorable = {each.copy_of: self.repository(each).restorable for each in self._alike}
            listings = {name: restorable[name] for name in listings}
            chosen, warning = self._newest_to_restore(
                self._of_one_cluster({name: listings[name] for name in used})
            )
        snapshots = {name: snapshot.id for name, snapshot in chosen.items()}
        for name in listings.keys() - chosen.keys():
            snapshots[name] = _closest_to(listings[name], chosen)
        return dict(sorted(snapshots.items())), warning

    def readers_left_behind(self) -> list[str]:
        """A warning for each job that only reads a directory by its path, which is restored on another node."""
        copies = {record.copy_of: record for record in self._alike}
        warnings = []
        for volume in self._all:
            if is_reached_by_path(volume) and copies[volume.name].node_id != volume.node_id:
                writers = self._state.volumes.path_writers(volume)
                for job in self._state.jobs(volume.namespace):
                    paths = (path for group in job.task_groups for path, _ in data_paths(group))
                    reads = any(subpath_in(volume.host_path, path) is not None for path in paths)
                    if reads and job.id not in writers and not job.parent_id:
                        warnings.append(
                            f'job "{job.id}" reads {volume.host_path} by its path, and does not follow it to another '
                            "node; name that node in the job, and restart it"
                        )
        return warnings

    @cached_property
    def _unused(self) -> set[str]:
        """The anonymous volumes of services that have none. They have no say in which backup is restored."""
        jobs = (job for job in self._state.jobs() if job.namespace == self._performer.namespace)
        unused = {
            anonymous_name(job.id, group.name)
            for job in jobs
            for group in job.task_groups
            if group.keep_anonymous_volumes and leaves_anonymous_volume_unused(group)
        }
        names = {record.copy_of for record in self._alike}
        # with nothing else to restore, the user wants the old data of these
        return set() if names <= unused else names & unused

    def _newest_to_restore(self, listings: dict[str, list[Snapshot]]) -> tuple[dict[str, Snapshot], str]:
        """By volume, the snapshots to restore if the user has named none; and a warning. Raises: Conflict."""
        stops = any(each.backup and each.backup.may_stop for each in self._all)
        has_frozen = any(listing[-1].was_frozen for listing in listings.values())
        needs_one_moment = len(listings) > 1 and (stops or has_frozen)
        chosen = taken_together(listings) if needs_one_moment else {}
        if chosen:
            _require_newest_pause(listings, chosen)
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
        for record in self._alike:
            if record.copy_of in chosen:
                _require_unsuspicious(self.repository(record), chosen[record.copy_of])
        return chosen, warning

    def _listings(self, records: Sequence[DynamicVolume]) -> dict[str, list[Snapshot]]:
        return {each.copy_of or each.name: self.repository(each).listed for each in records}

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


def _find(listings: Mapping[str, Sequence[Snapshot]], wanted: str) -> Snapshot:
    """Raises: NotFound."""
    for listing in listings.values():
        for snapshot in listing:
            if snapshot.id == wanted[:8]:
                return snapshot
    raise NotFound(f"none of the volumes {', '.join(listings)} has the snapshot {wanted}")


def _same_backup(listings: Mapping[str, Sequence[Snapshot]], named: Snapshot) -> dict[str, Snapshot]:
    """By volume, the snapshots that were taken together with the named one. Raises: Conflict."""
    chosen = taken_together(listings, named.backup_id) if named.backup_id else {}
    if not chosen:
        raise Conflict(
            f"not all of the volumes {', '.join(listings)} have a snapshot from the same backup as {named.id}; choose "
            "another one, or leave out the newer volumes with -exclude"
        )
    return chosen


def _closest_to(listing: Sequence[Snapshot], chosen: Mapping[str, Snapshot]) -> str:
    """The id of a volume's last snapshot up to the chosen backup, or ""."""
    backup_ids = {snapshot.backup_id for snapshot in chosen.values()} - {""}
    clusters = {snapshot.cluster for snapshot in chosen.values()}
    until_ns = max(snapshot.time_ns for snapshot in chosen.values())
    for snapshot in reversed(listing):
        if snapshot.backup_id in backup_ids or (
            snapshot.cluster in clusters and snapshot.time_ns <= until_ns
        ):
            return snapshot.id
    return ""


def _require_newest_pause(listings: Mapping[str, Sequence[Snapshot]], chosen: Mapping[str, Snapshot]) -> None:
    """Refuse to pass over a newer backup of the application. Raises: Conflict.

    Only the user knows whether that one was cut off, or whether the job had fewer volumes then.
    """
    newer = []
    for name, listing in listings.items():
        newest_ns = max((snapshot.time_ns for snapshot in listing if snapshot.was_paused), default=0)
        if newest_ns > chosen[name].time_ns:
            newer.append(f"{name} ({iso(newest_ns, UTC)})")
    if not newer:
        return
    whole = min(chosen.values(), key=lambda snapshot: snapshot.time_ns)
    raise Conflict(
        f"the last backup that has all volumes is of {iso(whole.time_ns, UTC)}, but there are newer snapshots of "
        f"{', '.join(newer)}. With -job, `-snapshot {whole.id}` restores that older backup. For the newer data, "
        "add -exclude for each volume that the job has not used all the time since"
    )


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
