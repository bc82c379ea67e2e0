"""Apply: the `backup` blocks that change with a release, and return with a revert. Pure.

Theory: the record of a version says which blocks it has replaced. A revert undoes these changes, the newest first, so
a block that somebody has set otherwise stays. It ends no backups: nobody who rolls back is asked about that.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from daemon.model.releases.history import PolicyChange, VersionRecord
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.volume import DynamicVolume
from daemon.state.apply.draft import Draft


def put_policies(draft: Draft, volumes: Iterable[DynamicVolume]) -> tuple[PolicyChange, ...]:
    """Store these records of existing volumes. Returns the blocks that they have replaced."""
    changes = []
    for volume in volumes:
        stored = draft.tables.volumes.get(volume.key)
        if stored is not None and stored.backup and volume.backup and stored.backup != volume.backup:
            changes.append(PolicyChange(volume_id=volume.id, before=stored.backup, after=volume.backup))
        draft.put_volume(volume)
    return tuple(changes)


def return_policies(draft: Draft, records: Sequence[VersionRecord], version: int) -> tuple[PolicyChange, ...]:
    """Undo what the versions after this one have changed. `records`: the newest first."""
    changes = [change for record in records if record.version > version for change in record.policies]
    if not changes:
        return ()
    returned = []
    for volume in sorted(draft.tables.volumes.values(), key=lambda volume: volume.key):
        current = earlier = volume.backup
        for change in changes:
            if (change.volume_id, change.after) == (volume.id, earlier):
                earlier = change.before
        if current and earlier and earlier != current and _goes_on(draft, current, earlier):
            # as after a release, the next backup is at the next time of the schedule
            tried_ns = volume.backup_tried_ns if earlier.schedule == current.schedule else draft.day_ns
            returned.append(replace(volume, backup=earlier, backup_tried_ns=tried_ns))
    return put_policies(draft, returned)


def _goes_on(draft: Draft, current: BackupPolicy, earlier: BackupPolicy) -> bool:
    """Whether the earlier block ends none of the backups that the current one takes."""
    has_target = earlier.target in draft.tables.stored["backup_targets"].rows
    return has_target and bool(earlier.cron or not current.cron)
