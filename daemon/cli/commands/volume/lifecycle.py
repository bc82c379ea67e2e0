"""`encamp volume ...`: creates, shows and deletes volumes. What is particular to CSI is in csi.py."""

import time
import uuid
from contextlib import suppress
from typing import Any, BinaryIO

import click
from msgspec.structs import replace

from daemon.api.backups import REPOSITORY_LIST
from daemon.api.csi import CSI_GET, CSI_LIST, CSIVolumeResponse
from daemon.api.volume_data import VOLUME_RESTORE
from daemon.api.volumes import VOLUME_DELETE, VOLUME_GET, VOLUME_PUT, VolumeResponse
from daemon.cli.commands.volume import csi
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.volume_follow import await_deletion, await_node, follow, node_label
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean
from daemon.cli.views import csi as csi_view
from daemon.cli.views import volumes as view
from daemon.cli.volumes.vacant import vacant_ids
from daemon.model.errors import (
    Conflict,
    EncampError,
    InvalidInput,
    NotFound,
    PermissionDenied,
)
from daemon.model.storage.backup_policy import backup_after
from daemon.model.storage.volume import READY, UNFILLED, DynamicVolume, Role
lazy from daemon.cli.job_file import read_file
lazy from daemon.cli.volumes import archives as volume_archives
lazy from daemon.cli.volumes.superseded import delete_superseded
lazy from daemon.jobspec.csi_volume_file import CSIVolumeFile
lazy from daemon.jobspec.diagnostics import render
lazy from daemon.jobspec.volume_file import read_volume

#: there is no such CSI volume, or the caller may not read it.
_NO_CSI = (NotFound, PermissionDenied)

_type_option = option(
    "-type", "kind", type=click.Choice(["host", "csi"]), default=None, help="Only volumes of this type."
)
_detach_option = option("-detach", is_flag=True, help="Do not wait for the node.")
_id_option = option(
    "-id", "volume_id", default="", metavar="ID", help="Update this volume instead of creating one."
)


@command(
    "create", example="encamp volume create data.volume.hcl\necho 'name = \"data\"' | encamp volume create -"
)
@click.argument("file")
@_id_option
@option(
    "-snapshot", default="", metavar="ID", help="Fill it from this snapshot of an earlier volume of its name."
)
@option(
    "-archive", type=click.File("rb"), default=None, metavar="FILE", help="Fill it from this tar archive."
)
@option("-another", is_flag=True, help="Create it although other nodes have a volume of its name.")
@_detach_option
@with_session
def create(
    session: Session,
    file: str,
    volume_id: str,
    snapshot: str,
    archive: BinaryIO | None,
    another: bool,
    detach: bool,
) -> None:
    """Create a host volume on a node, or a CSI volume in its storage, and wait until jobs can use it.

    A file with the `id` of an existing volume changes it. `encamp help volumes` and `encamp help csi` explain the file.
    """
    if not snapshot and archive is None:
        _put(session, file, volume_id, detach=detach, register=False, is_another=another)
        return
    if volume_id or detach or (snapshot and archive is not None):
        raise InvalidInput(
            "-snapshot and -archive cannot be combined with each other, with -id or with -detach"
        )
    new_id = str(uuid.uuid4())
    wanted = _read(session, file, new_id, register=False)
    if not isinstance(wanted, DynamicVolume) or wanted.id != new_id:
        raise InvalidInput("-snapshot and -archive only fill a new host volume")
    namespace = wanted.namespace or session.namespace
    put_host_volume(session, replace(wanted, is_unfilled=True), namespace, is_new=True, is_another=another)
    try:
        _fill(session, new_id, namespace, snapshot, archive)
    except EncampError:
        session.console.warn(
            f'volume "{wanted.name}" stays unfilled until `encamp volume restore`, `import` or `accept`'
        )
        raise
    session.console.line(f'Volume "{wanted.name}" with ID {new_id} is ready.')


def _fill(session: Session, volume_id: str, namespace: str, snapshot: str, archive: BinaryIO | None) -> None:
    if archive is not None:
        volume_archives.upload(session, volume_id, volume_archives.decompressed(archive), namespace=namespace)
        return
    session.call(VOLUME_RESTORE, id=volume_id, snapshot=snapshot, namespace=namespace)
    follow(session, volume_id[:8], detach=False, namespace=namespace)


@command("register", example="encamp volume register photos.volume.hcl")
@click.argument("file")
@_id_option
@_detach_option
@with_session
def register(session: Session, file: str, volume_id: str, detach: bool) -> None:
    """Register an existing directory (`node_id` and `host_path`) or an existing CSI volume (`external_id`)."""
    _put(session, file, volume_id, detach=detach, register=True)


def _read(session: Session, file: str, new_id: str, *, register: bool) -> DynamicVolume | CSIVolumeFile:
    name, data = read_file(file)
    wanted, found = read_volume(data, name, new_id=new_id, register=register)
    if wanted is None:
        raise InvalidInput(f"{name} is not a valid volume specification:\n\n{render(found)}")
    for each in found:
        session.console.warn(each.summary)
    return wanted


def _put(
    session: Session, file: str, volume_id: str, *, detach: bool, register: bool, is_another: bool = False
) -> None:
    new_id = str(uuid.uuid4())
    wanted = _read(session, file, new_id, register=register)
    if not isinstance(wanted, DynamicVolume):
        if volume_id:
            raise InvalidInput("-id is only for host volumes; a CSI volume has the id in its file")
        csi.put(session, wanted, detach=detach)
        return
    namespace = wanted.namespace or session.namespace
    if volume_id:
        wanted = replace(wanted, id=session.call(VOLUME_GET, id=volume_id, namespace=namespace).volume.id)
    put_host_volume(
        session, wanted, namespace, is_new=wanted.id == new_id, detach=detach, is_another=is_another
    )


def _warn_of_backups(session: Session, new: DynamicVolume, namespace: str) -> None:
    with suppress(EncampError):  # the token may not list backups
        pages = session.pages(REPOSITORY_LIST, namespace=namespace, prefix=new.name)
        if any(row.volume_name == new.name and row.snapshots for page in pages for row in page.repositories):
            session.console.warn(
                f'the new volume "{new.name}" is empty, but an earlier one has backups; `encamp volume backups '
                f"{new.name}` lists them for `encamp volume restore -snapshot`"
            )


def put_host_volume(
    session: Session,
    wanted: DynamicVolume,
    namespace: str,
    *,
    is_new: bool,
    detach: bool = False,
    **more: Any,
) -> None:
    """Create or change a host volume, and wait until it is ready. `more`: fields of the request. Raises: Conflict."""
    session.call(
        VOLUME_PUT,
        volume=replace(wanted, backup=backup_after(None, wanted.backup)),
        keeps_backup=wanted.backup is None,
        is_new=is_new,
        namespace=namespace,
        **more,
    )
    if is_new and wanted.plugin_id and not wanted.is_unfilled:
        _warn_of_backups(session, wanted, namespace)
    if detach:
        session.console.line(f'Volume "{wanted.name}" with ID {wanted.id} is pending.')
        return
    volume = await_node(session, wanted.id, namespace, UNFILLED)
    if volume.state in (READY, UNFILLED):
        _report_ready(session, volume, namespace)
        return
    if is_new:
        # delete the record of the failed volume, so that its name is free for the next attempt
        session.call(VOLUME_DELETE, id=volume.id, force=True, namespace=namespace)
    state = "was not created" if is_new else f"is {volume.state}"
    raise Conflict(f'volume "{volume.name}" {state}: {clean(volume.state_description)}')


def _report_ready(session: Session, volume: DynamicVolume, namespace: str) -> None:
    """Print where the volume is, and warn if its backups cannot work."""
    place = f"node {node_label(session, volume.node_id)} at {clean(volume.host_path)}"
    session.console.progress([f'Volume "{volume.name}" with ID {volume.id} is {volume.state} on {place}.'])
    if volume.backup and volume.backup.is_default:
        session.console.progress([f'It is backed up to "{clean(volume.backup.target)}" every day.'])
    if volume.backup:
        problem = session.call(VOLUME_GET, id=volume.id, namespace=namespace).backup_problem
        if problem:
            session.console.warn(f'volume "{volume.name}": {clean(problem)}')


@command("list", example="encamp volume list\nencamp volume list -node 4d2f")
@option(
    "-node", default="", metavar="ID", help="List only volumes on this node.", shell_complete=complete.nodes
)
@_type_option
@verbose_option
@json_option
@with_session
def list_(session: Session, node: str, kind: str | None, verbose: bool, as_json: bool) -> None:
    """List the dynamic host volumes and the CSI volumes. `encamp node status` shows those of a node's configuration."""
    _list(session, node, kind, verbose, as_json)


def _list(session: Session, node: str, kind: str | None, verbose: bool, as_json: bool) -> None:
    """Print the host and CSI volumes. Without -type, a type that the caller cannot list is left out."""
    csi_volumes = []
    if kind != "host":
        try:
            csi_volumes = [row for page in session.pages(CSI_LIST, node_id=node) for row in page.volumes]
        except _NO_CSI:
            if kind == "csi":
                raise
    host_volumes = []
    if kind != "csi":
        try:
            rows = session.volumes()
            host_volumes = [row for row in rows if row.node_id.startswith(node)]
        except PermissionDenied:
            if not csi_volumes:
                raise
    if as_json:
        session.console.json([*map(view.plain, host_volumes), *map(csi_view.plain, csi_volumes)])
        return
    if not verbose:
        vacant = vacant_ids(session, (volume.name for volume in host_volumes), session.namespace)
        host_volumes = [volume for volume in host_volumes if volume.id not in vacant]
    host_table = view.volumes(host_volumes, verbose=verbose)
    csi_table = csi_view.volumes(csi_volumes)
    if host_volumes and csi_volumes:
        session.console.lines([*host_table, "", *csi_table])
    elif csi_volumes or kind == "csi":
        session.console.lines(csi_table)
    else:
        session.console.lines(host_table)


def _csi_volume(session: Session, name: str, kind: str | None) -> CSIVolumeResponse | None:
    """The CSI volume that a name means; None: it means a host volume. Raises: InvalidInput, if it may mean both."""
    if kind is not None:
        return session.call(CSI_GET, id=name) if kind == "csi" else None
    try:
        found = session.call(CSI_GET, id=name)
    except _NO_CSI:
        return None
    with suppress(NotFound, PermissionDenied):
        session.call(VOLUME_GET, id=name)
        raise InvalidInput(f'"{name}" is a CSI volume and a host volume; specify -type csi or -type host')
    return found


@command("status", example="encamp volume status\nencamp volume status data")
@click.argument("volume", default="", shell_complete=complete.volumes)
@_type_option
@verbose_option
@json_option
@with_session
def status(session: Session, volume: str, kind: str | None, verbose: bool, as_json: bool) -> None:
    """List the volumes, or show one, by its name or id, with the allocations that use it."""
    if not volume:
        _list(session, "", kind, verbose, as_json)
        return
    if of_plugin := _csi_volume(session, volume, kind):
        csi.show(session, of_plugin, verbose=verbose, as_json=as_json)
        return
    found = session.call(VOLUME_GET, id=volume)
    whole = {
        **view.plain(found.volume),
        "Allocations": found.allocations,
        "Claims": found.claims,
        "Repository": found.repository,
    }
    session.show(whole, view.whole(found, time.time_ns(), verbose=verbose), as_json=as_json)


@command(
    "delete",
    example="encamp volume delete data\nencamp volume delete -force 8a1f03c2\n"
    "encamp volume delete -superseded -job photos",
)
@click.argument("volume", default="", shell_complete=complete.volumes)
@option(
    "-superseded",
    is_flag=True,
    help="Instead, delete the copies that moves and restores have left: of VOLUME, of -job, or of all volumes.",
)
@complete.job_option("With -superseded.")
@option("-yes", is_flag=True, help="Do not ask before data without a backup is deleted.")
@option(
    "-force",
    is_flag=True,
    help="Deregister the volume without deleting its data, for example when its node is gone.",
)
@_type_option
@_detach_option
@with_session
def delete(
    session: Session,
    volume: str,
    superseded: bool,
    job: str,
    yes: bool,
    force: bool,
    kind: str | None,
    detach: bool,
) -> None:
    """Remove a volume that no allocation uses, with its data. The directory of a registered volume stays.

    It asks for confirmation, unless the volume has a backup.
    """
    if superseded:
        session, job = resolve.in_namespace(session, job)
        delete_superseded(session, volume, job, force=force, yes=yes)
        return
    if job or not volume:
        raise InvalidInput("specify either a volume or -superseded")
    if _csi_volume(session, volume, kind):
        if force:
            raise InvalidInput("-force is only for host volumes; use `encamp volume deregister -force`")
        if not yes:
            _confirm_loss(volume)
        csi.delete(session, volume, detach=detach)
        return
    details = session.call(VOLUME_GET, id=volume)
    found = details.volume
    if not (yes or force) and _is_only_copy(details):
        _confirm_loss(found.name)
    session.call(VOLUME_DELETE, id=found.id, force=force)
    if detach and not force:
        session.console.line(f'Volume "{found.name}" is being deleted.')
        return
    if failure := await_deletion(session, found):
        raise Conflict(f"{failure}; its node will retry, or -force deregisters it")
    directory_stays = found.host_path and (force or not found.plugin_id)
    rest = f"; {clean(found.host_path)} stays on its node" if directory_stays else ""
    session.console.line(f'Deleted volume "{found.name}"{rest}.')


def _is_only_copy(details: VolumeResponse) -> bool:
    """Whether its deletion destroys data that encamp could not bring back."""
    volume = details.volume
    has_backup = details.repository is not None and bool(details.repository.snapshots)
    return bool(volume.plugin_id) and volume.role in (Role.ACTIVE, Role.FOUND) and not has_backup


def _confirm_loss(name: str) -> None:
    """Raises: InvalidInput, click.Abort."""
    fact = f'volume "{clean(name)}" has no backup'
    confirm(f"The {fact}. Delete its data for good?", f"the {fact}; add -yes to delete its data for good")
