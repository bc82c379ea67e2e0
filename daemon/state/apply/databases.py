"""Apply: the records of replicated databases, and what a promotion does to their volumes. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.storage.database import Acquire, Database, Leave, changed
from daemon.model.storage.volume import DynamicVolume
from daemon.model.storage.wal_archive import Archive
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.standbys import mark_services, retire, retire_all
from daemon.state.apply.volume_operations import fail, move_bindings
from daemon.state.commands import (
    DatabaseArchive,
    DatabaseChange,
    DatabaseCreate,
    DatabaseHandover,
    DatabaseRemove,
    StandbyRetire,
)
from daemon.state.databases import Databases
from daemon.state.volumes import Volumes

_MEANWHILE = "the database has changed meanwhile; try again"


def _put(draft: Draft, row: Database) -> None:
    draft.put(draft.tables.databases, replace(row, modify_index=draft.index))


@applies(DatabaseCreate)
def apply_create(draft: Draft, command: DatabaseCreate) -> None:
    row = command.database
    has_key = row.secret is not None and row.secret.key_id in draft.tables.root_keys
    if not has_key or row.store.primary not in Databases(draft.tables).volumes(row):
        draft.changes.result = Conflict(_MEANWHILE)
    elif row.key not in draft.tables.databases:
        _put(draft, row)


@applies(DatabaseChange)
def apply_change(draft: Draft, command: DatabaseChange) -> None:
    """A group that has lost its block goes on with the primary's volume, so that must not change any more."""
    databases = Databases(draft.tables)
    row = databases.by_key(command.key)
    store = changed(row.store, command.member, command.change, draft.index) if row is not None else None
    if row is None or store is None:
        draft.changes.result = Conflict(_MEANWHILE)
        return
    if isinstance(command.change, Acquire) and store.primary != row.store.primary:
        volumes = databases.volumes(row)
        old = volumes.get(row.store.primary)
        # a restore has stopped the primary, and is about to replace its data
        is_restoring = old is not None and old.is_offline
        if databases.group(row) is None or store.primary not in volumes or is_restoring:
            draft.changes.result = Conflict(_MEANWHILE)
            return
        _promote(draft, volumes[store.primary], old and _without_operation(draft, old))
    is_founding = store.system_id != row.store.system_id
    is_forced = store.primary != row.store.primary and not row.store.is_safe(store.primary)
    if is_founding or is_forced:
        row = replace(row, archive=Archive(line=f"{draft.time_ns:x}"))
    if store.is_writable and not row.store.is_writable:
        row = replace(row, writable_since_ns=draft.time_ns)
    if row.store.is_cloning and not store.is_cloning:
        row = replace(row, cloned_ns=draft.time_ns)
    _put(draft, replace(row, store=store))
    if store.primary != row.store.primary:
        mark_services(draft, row)
    draft.put_evals(command.evaluations)


def _without_operation(draft: Draft, volume: DynamicVolume) -> DynamicVolume:
    """The primary's record, once its backup or restore has failed. A failover waits for neither."""
    if volume.operation is not None:
        records = Volumes(draft.tables).in_operation(volume.operation.id)
        fail(
            draft,
            records,
            "another instance has become the database's primary; try again",
            is_interrupted=True,
        )
    return draft.tables.volumes.get(volume.key) or volume


def _promote(draft: Draft, new: DynamicVolume, old: DynamicVolume | None) -> None:
    """The id and the backups belong to the role. `old` is None if it was deregistered."""
    records = [replace(new, is_standby=False)]
    if old is not None:
        records = [_in_role_of(old, new), _in_role_of(new, old)]
        move_bindings(draft, old, new.node_id)
    for record in records:
        draft.put(draft.tables.volumes, replace(record, modify_index=draft.index))


def _in_role_of(other: DynamicVolume, volume: DynamicVolume) -> DynamicVolume:
    return replace(
        volume,
        id=other.id,
        directory=volume.storage_id,
        is_standby=other.is_standby,
        backup=other.backup,
        operation=other.operation,
        backup_tried_ns=other.backup_tried_ns,
        awaits_first_backup=other.awaits_first_backup,
    )


@applies(DatabaseHandover)
def apply_handover(draft: Draft, command: DatabaseHandover) -> None:
    row = draft.tables.databases.get(command.key)
    if row is None or row.store.leader_index != command.leader_index:
        draft.changes.result = Conflict(_MEANWHILE)
    else:
        handover = replace(command.handover, index=draft.index)
        _put(draft, replace(row, store=replace(row.store, handover=handover)))


@applies(DatabaseArchive)
def apply_archive(draft: Draft, command: DatabaseArchive) -> None:
    row = draft.tables.databases.get(command.key)
    if row is not None and row.archive.line == command.archive.line:
        _put(draft, replace(row, archive=command.archive))


@applies(StandbyRetire)
def apply_retire(draft: Draft, command: StandbyRetire) -> None:
    row = draft.tables.databases.get(command.key)
    volume = Databases(draft.tables).volumes(row).get(command.member) if row is not None else None
    if row is None or volume is None or not volume.is_standby:
        draft.changes.result = Conflict(_MEANWHILE)
        return
    retire(draft, row, volume)
    _put(draft, replace(row, store=changed(row.store, command.member, Leave(), draft.index) or row.store))
    draft.put_evals(command.evaluations)


@applies(DatabaseRemove)
def apply_remove(draft: Draft, command: DatabaseRemove) -> None:
    databases = Databases(draft.tables)
    row = draft.tables.databases.get(command.key)
    if row is None or databases.group(row) is not None:
        return
    retire_all(draft, row)
    draft.remove(draft.tables.databases, row.key)
