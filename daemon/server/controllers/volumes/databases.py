"""What volume operations do differently for the volume of a replicated database. Pure.

Theory: an instance that stands still loses its lock, so no backup may freeze or stop it. Its server writes a base
backup instead. The volume stays in the backup of its project, so that all volumes can return together.
"""

import shlex

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.storage.database import FOLLOWING, Database
from daemon.model.storage.volume import DynamicVolume
from daemon.model.storage.wal_archive import LATEST_NS
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.state.state import State


def _target(row: Database) -> str:
    return shlex.quote(f"{row.job_id}/{row.group}")


def needs_base_backup(state: State, volume: DynamicVolume) -> bool:
    """Whether an instance runs on it, or may start at any moment. That of a stopped job is read like any other."""
    row = state.databases.in_volume(volume)
    if row is None:
        return False
    job = state.job(row.namespace, row.job_id)
    group = state.databases.group(row)
    is_wanted = job is not None and not job.stop and group is not None and group.count > 0
    return is_wanted or bool(state.databases.instances(row))


def why_no_backup(state: State, volume: DynamicVolume) -> str:
    """Why it can have none now, or ""."""
    row = state.databases.in_volume(volume)
    if row is None or row.store.is_writable or not needs_base_backup(state, volume):
        return ""
    return (
        f'volume "{volume.name}" cannot be backed up, because its database has no primary now; see '
        f"`encamp db status {_target(row)}`. With its job stopped, the files are read as they are"
    )


def require_movable(state: State, volume: DynamicVolume) -> None:
    """Raises: Conflict."""
    row = state.databases.in_volume(volume)
    if row is not None and state.volumes.is_replicated(volume):
        raise Conflict(
            f'volume "{volume.name}" belongs to a replicated database, and does not move. '
            f"`encamp db switchover {_target(row)}` moves the primary, and a drain with -move-volumes gives its node's "
            "instance another node"
        )


def require_restorable(state: State, volume: DynamicVolume) -> None:
    """A lost primary's standby has newer data than any backup. Raises: Conflict."""
    row = state.databases.in_volume(volume)
    if row is None:
        return
    if volume.is_standby:
        raise Conflict(
            f"{volume.id[:8]} is the volume of a standby; `encamp volume restore {shlex.quote(volume.name)}` "
            "restores the database"
        )
    if not out_of_reach(state, volume):
        return
    for member, other in state.databases.volumes(row).items():
        is_running = row.store.activity(member) in FOLLOWING
        if is_running and not out_of_reach(state, other):
            raise Conflict(
                f'volume "{volume.name}" was not restored, because a standby has its data; '
                f"`encamp db promote -force {_target(row)}` goes on with that, and can be followed by a restore"
            )


def with_whole_log(state: State, record: DynamicVolume) -> DynamicVolume:
    """A record of the restore of lost volumes. A database's user wants as much of its data as is left."""
    is_database = state.databases.in_volume(replace(record, name=record.copy_of or record.name)) is not None
    return record.operating(replay_until_ns=LATEST_NS) if is_database else record
