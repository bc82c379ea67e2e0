"""Apply: the records of replicated databases, and what a promotion does to their volumes. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.storage.database import Acquire, Database, Leave, changed
from daemon.model.storage.volume import DynamicVolume
from daemon.state.apply.draft import Draft, applies
from daemon.state.apply.volume_operations import move_bindings, stop_user
from daemon.state.commands import (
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
        if databases.group(row) is None or store.primary not in volumes:
            draft.changes.result = Conflict(_MEANWHILE)
            return
        _promote(draft, volumes[store.primary], volumes.get(row.store.primary))
    _put(draft, replace(row, store=store))
    draft.put_evals(command.evaluations)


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


@applies(StandbyRetire)
def apply_retire(draft: Draft, command: StandbyRetire) -> None:
    row = draft.tables.databases.get(command.key)
    volume = Databases(draft.tables).volumes(row).get(command.member) if row is not None else None
    if row is None or volume is None or not volume.is_standby:
        draft.changes.result = Conflict(_MEANWHILE)
        return
    _retire(draft, row, volume)
    _put(draft, replace(row, store=changed(row.store, command.member, Leave(), draft.index) or row.store))
    draft.put_evals(command.evaluations)


@applies(DatabaseRemove)
def apply_remove(draft: Draft, command: DatabaseRemove) -> None:
    databases = Databases(draft.tables)
    row = draft.tables.databases.get(command.key)
    if row is None or databases.group(row) is not None:
        return
    for volume in databases.volumes(row).values():
        if volume.is_standby:
            _retire(draft, row, volume)
    draft.remove(draft.tables.databases, row.key)


def _retire(draft: Draft, row: Database, volume: DynamicVolume) -> None:
    """Its data stays, because the primary may be lost before another standby has its own."""
    for user in Volumes(draft.tables).users([volume], leaving=False):
        stop_user(draft, user)
    primary = Databases(draft.tables).volumes(row).get(row.store.primary)
    superseded = replace(
        volume,
        name=f"{volume.name}.replaced-{volume.storage_id[:8]}",
        copy_of=volume.name,
        superseded_by=primary.place if primary is not None else "a volume that is gone",
        is_standby=False,
        revision=volume.revision + 1,
        modify_index=draft.index,
    )
    draft.remove(draft.tables.volumes, volume.key)
    draft.put(draft.tables.volumes, superseded)
