"""Apply: keeps clients from the standbys of a replicated database, and gives those up, but never their data. Pure."""

from msgspec.structs import replace

from daemon.model.storage.database import Database, Store
from daemon.model.storage.volume import DynamicVolume
from daemon.model.storage.wal_archive import Archive
from daemon.state.apply.draft import Draft
from daemon.state.apply.stops import stop_user
from daemon.state.databases import Databases, member_name
from daemon.state.volumes import Volumes


def mark_services(draft: Draft, row: Database) -> None:
    """After a change of the primary."""
    databases = Databases(draft.tables)
    for alloc in databases.instances(row):
        draft.put_services(alloc.id, databases.with_role(alloc, draft.tables.services.of_alloc(alloc.id)))


def retire(draft: Draft, row: Database, volume: DynamicVolume) -> None:
    """The data stays, because the primary may be lost before another standby has its own."""
    for user in Volumes(draft.tables).users([volume], leaving=False):
        stop_user(draft, user)
    primary = Databases(draft.tables).volumes(row).get(row.store.primary)
    superseded = replace(
        volume,
        name=f"{volume.name}.replaced-{volume.id[:8]}",
        copy_of=volume.name,
        superseded_by=primary.place if primary is not None else "a volume that is gone",
        is_standby=False,
        revision=volume.revision + 1,
        modify_index=draft.index,
    )
    draft.remove(draft.tables.volumes, volume.key)
    draft.put(draft.tables.volumes, superseded)


def retire_all(draft: Draft, row: Database) -> None:
    for volume in Databases(draft.tables).volumes(row).values():
        if volume.is_standby:
            retire(draft, row, volume)


def found_anew(draft: Draft, volume: DynamicVolume) -> None:
    """If it is a database's volume, let the data that it has just got begin that database anew.

    A standby of the replaced data counts as having every commit, and would take over.
    """
    databases = Databases(draft.tables)
    row = databases.in_volume(volume)
    if row is None:
        return
    primary = databases.volumes(row).get(row.store.primary)
    if primary is not None and primary.key != volume.key:
        return  # somebody has given another volume the same name
    store = Store(primary=member_name(volume), leader_index=draft.index)
    row = replace(row, store=store, archive=Archive(), modify_index=draft.index)
    draft.put(draft.tables.databases, row)
    retire_all(draft, row)
