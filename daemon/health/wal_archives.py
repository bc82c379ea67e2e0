"""Which moments of a database can be restored, and what its archive needs. Pure."""

from datetime import UTC

from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict
from daemon.model.storage.backup import DAY_NS
from daemon.model.storage.database import Database
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import READY, DynamicVolume
from daemon.model.wording import iso
from daemon.state.state import State

#: the log is kept for at least so long, as far as the volume's `keep` leaves a base backup for it.
_KEPT_NS = 7 * DAY_NS
#: a base backup needs the log from its end on, and may be stored much later.
_MARGIN_NS = DAY_NS // 4
#: between a base backup and another that the archive needs; less, if the first was cut off.
_REST_NS, _SHORT_REST_NS = 600 * NS_PER_S, 15 * NS_PER_S


def archived_volume(state: State, row: Database) -> DynamicVolume | None:
    """The primary's volume, if its log is to be archived."""
    volume = state.databases.volumes(row).get(row.store.primary)
    has_schedule = volume is not None and volume.backup is not None and volume.backup.cron
    return volume if has_schedule and not state.volumes.writer.is_rehearsal else None


def base_backups(state: State, volume: DynamicVolume) -> list[Snapshot]:
    """The oldest first."""
    place = volume.id, volume.backup and volume.backup.target
    own = (row for row in state.volumes.repositories.values() if (row.volume_id, row.target) == place)
    listed = (snapshot for row in own for snapshot in row.listed)
    return [each for each in listed if each.line and each.cluster in state.volumes.writer.lineage]


def _continued(state: State, row: Database, volume: DynamicVolume) -> list[Snapshot]:
    """The base backups from which the log goes on without a gap."""
    bases = base_backups(state, volume)
    return [each for each in bases if each.line == row.archive.line and each.log_end >= row.archive.start]


def _kept(bases: list[Snapshot], wall_ns: int) -> list[Snapshot]:
    """Those whose log is kept."""
    old = [each for each in bases if each.time_ns <= wall_ns - _KEPT_NS]
    return bases[max(0, len(old) - 1) :]


def kept_from_ns(state: State, volume: DynamicVolume, wall_ns: int) -> int:
    """What was uploaded before this time of day can go."""
    kept = _kept(base_backups(state, volume), wall_ns)
    return kept[0].time_ns - _MARGIN_NS if kept else wall_ns - _KEPT_NS


def restorable_from_ns(state: State, row: Database, wall_ns: int) -> int:
    """The time of day since which every archived moment can be restored; 0: none can."""
    volume = archived_volume(state, row)
    kept = _kept(_continued(state, row, volume), wall_ns) if volume is not None else []
    return kept[0].time_ns if kept and row.archive.end else 0


def earlier_from_ns(state: State, row: Database, wall_ns: int) -> int:
    """The time of day of the first base backup from before a restore or a gap, whose log is kept; 0: there is none."""
    if (volume := archived_volume(state, row)) is None:
        return 0
    kept = _kept(base_backups(state, volume), wall_ns)
    return kept[0].time_ns if kept and kept[0] not in _continued(state, row, volume) else 0


def base_for(state: State, volume: DynamicVolume, at_ns: int, wall_ns: int) -> Snapshot:
    """The one from which this moment is restored. Raises: Conflict."""
    kept = _kept(base_backups(state, volume), wall_ns)
    if earlier := [each for each in kept if each.time_ns <= at_ns]:
        return earlier[-1]
    reach = f"begins at {iso(kept[0].time_ns + NS_PER_S, UTC)}" if kept else "has no base backup yet"
    raise Conflict(
        f"{iso(at_ns, UTC)} cannot be restored, because the archive {reach}; `encamp volume backups {volume.name}` "
        "lists what `encamp volume restore` can bring back"
    )


def needs_base(state: State, volume: DynamicVolume, now_ns: int) -> bool:
    """Whether a backup must begin now, because the log that is being archived continues none."""
    row = state.databases.in_volume(volume)
    if row is None or not row.store.is_writable or volume.status != READY:
        return False
    if archived_volume(state, row) != volume or _continued(state, row, volume):
        return False
    deployment = state.latest_deployment(row.namespace, row.job_id)
    return now_ns >= _rests_until_ns(volume) and not (deployment is not None and deployment.active)


def _rests_until_ns(volume: DynamicVolume) -> int:
    last = volume.operation
    if last is None or not last.is_base_backup:
        return 0
    return last.modify_time_ns + (_SHORT_REST_NS if last.is_interrupted else _REST_NS)


def problem_of(state: State, row: Database) -> str:
    """Why new commits could not be restored, with the remedy; or ""."""
    volume = archived_volume(state, row)
    if volume is None:
        return ""
    if row.archive.error:
        since = f" since {iso(row.archive.through_ns, UTC)}" if row.archive.through_ns else ""
        return (
            f"Its log is not archived{since}: {row.archive.error}. Check the backup target; the log waits in the "
            "volume, and is given up before that fills"
        )
    has_had_base = any(each.line == row.archive.line for each in base_backups(state, volume))
    if has_had_base and not _continued(state, row, volume):
        return (
            "Its archive has a gap, so no later moment can be restored before the next backup; "
            f"`encamp volume backup -namespace {volume.namespace} {volume.name}` takes one now"
        )
    return ""


def why_no_period(state: State, row: Database) -> str:
    """Why no moment can be restored although nothing has failed; or ""."""
    volume = archived_volume(state, row)
    if volume is None:
        return (
            "Its log is not archived, because its volume has no scheduled backups; see `encamp help backups`"
        )
    if not _continued(state, row, volume):
        return "No new commit can be restored before its next backup, which begins by itself"
    if not row.archive.end:
        return "None of its log is archived yet. If it stays so, remove the server's own `archive_mode`"
    return ""
