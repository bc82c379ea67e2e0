"""`encamp volume move|backup|backups|restore|cancel|release|export|import`."""

from __future__ import annotations

import sys
import time

import click

from daemon.api import volume_data as api
from daemon.api.backups import BACKUP_PASSWORD, REPOSITORY_LIST
from daemon.api.volumes import VOLUME_GET
from daemon.cli import complete
from daemon.cli.following.volume_follow import follow
from daemon.cli.framework import command, json_option, option
from daemon.cli.session import Session
from daemon.cli.text import clean, pairs, size
from daemon.cli.views import volumes as view
from daemon.cli.with_session import with_session
from daemon.model.errors import InvalidInput

_volume_argument = click.argument("volume", shell_complete=complete.volumes)
_detach_option = option("-detach", is_flag=True, help="Do not wait for the result.")


@command("move", example="encamp volume move pg m2")
@_volume_argument
@click.argument("node", default="", shell_complete=complete.nodes)
@_detach_option
@with_session
def move(session: Session, volume: str, node: str, detach: bool) -> None:
    """Move a volume and its jobs to NODE, or to any node that can run them.

    The data is copied while the jobs run. They stop only while the last changes are copied. Volumes that must be on one
    node move together. The old data stays until you delete it.
    """
    session.call(api.VOLUME_MOVE, id=volume, node_id=node)
    follow(session, volume, detach=detach)


@command("backup", example="encamp volume backup pg")
@_volume_argument
@_detach_option
@with_session
def backup(session: Session, volume: str, detach: bool) -> None:
    """Back up a volume now, as its `backup` block says."""
    session.call(api.VOLUME_BACKUP, id=volume)
    follow(session, volume, detach=detach)


@command(
    "backups", example="encamp volume backups\nencamp volume backups pg\nencamp volume backups -password pg"
)
@click.argument("name", default="", shell_complete=complete.volumes)
@option(
    "-password", is_flag=True, help="Print the location and the password with which restic reads the backups."
)
@json_option
@with_session
def backups(session: Session, name: str, password: bool, as_json: bool) -> None:
    """List the snapshots of the volumes with this name, also of deleted ones. Without NAME, list all repositories."""
    if password:
        if not name:
            raise InvalidInput("-password needs the name of a volume")
        found = session.call(BACKUP_PASSWORD, name=name).repositories
        items = (
            item for each in found for item in (("Repository", each.location), ("Password", each.password))
        )
        session.show(
            [{"Repository": each.location, "Password": each.password} for each in found],
            pairs(items),
            as_json=as_json,
        )
        return
    pages = session.pages(REPOSITORY_LIST, prefix=name)
    rows = [each for page in pages for each in page.repositories if name in ("", each.volume_name)]
    session.show(rows, (view.snapshots if name else view.repositories)(rows, time.time_ns()), as_json=as_json)


@command(
    "restore", example="encamp volume restore pg\nencamp volume restore -snapshot 4f1c09ab -node m2 -force pg"
)
@_volume_argument
@option("-snapshot", default="", metavar="ID", help="The snapshot to restore. Default: the newest.")
@option("-node", default="", metavar="NODE", help="Restore on this node.", shell_complete=complete.nodes)
@option(
    "-force", is_flag=True, help="Restore although the volume's node is unreachable. Power that off first."
)
@_detach_option
@with_session
def restore(session: Session, volume: str, snapshot: str, node: str, force: bool, detach: bool) -> None:
    """Restore a backup into a new directory, and restart the volume's jobs with it.

    The replaced data stays until you delete it.
    """
    session.call(api.VOLUME_RESTORE, id=volume, snapshot=snapshot, node_id=node, force=force)
    if force:
        session.console.warn(
            "if the volume's old machine still has power, switch it off: its job may go on writing there"
        )
    follow(session, volume, detach=detach)


@command("cancel", example="encamp volume cancel pg")
@_volume_argument
@with_session
def cancel(session: Session, volume: str) -> None:
    """Cancel a move, restore or backup that is in progress. The jobs continue with the data that they had."""
    session.call(api.VOLUME_CANCEL, id=volume)
    session.console.line(f'Cancelled the operation of volume "{volume}".')


@command("release", example="encamp volume release db pg\nencamp volume release -host-paths shop")
@click.argument("job", shell_complete=complete.jobs)
@click.argument("volume", default="", shell_complete=complete.volumes)
@option("-host-paths", is_flag=True, help="Let the job leave the node of its host paths.")
@with_session
def release(session: Session, job: str, volume: str, host_paths: bool) -> None:
    """Let the next allocations of a job start without their data: on another volume named VOLUME, or on another
    node."""
    if bool(volume) == host_paths:
        raise InvalidInput("specify either the name of a volume or -host-paths")
    session.call(api.VOLUME_RELEASE, job_id=job, volume=volume)
    what = f'volume "{volume}"' if volume else "its host paths"
    session.console.line(f'Job "{job}" may now start without the data in {what}. No data was deleted.')


@command("export", example="encamp volume export pg >pg.tar")
@_volume_argument
@option("-path", default="", metavar="DIRECTORY", help="Export only this directory of the volume.")
@with_session
def export(session: Session, volume: str, path: str) -> None:
    """Write the files of a volume to stdout as a tar archive, with their owners, modes and extended attributes."""
    from daemon.cli import volume_archives

    if session.console.is_terminal:
        raise InvalidInput(
            f"the archive is not written to a terminal; use `encamp volume export {volume} >FILE.tar`"
        )
    if users := sorted({each.job_id for each in session.call(VOLUME_GET, id=volume).allocations}):
        session.console.warn(
            clean(
                f"job {', '.join(users)} is using the volume, so the files of a database may be inconsistent"
            )
        )
    for piece in volume_archives.download(session, volume, path):
        session.console.write_bytes(piece)


@command(
    "import", example="encamp volume import pg <pg.tar\nencamp volume import -docker-volume shop_db shop-db"
)
@_volume_argument
@option("-docker-volume", default="", metavar="NAME", help="Copy this volume of your Docker engine instead.")
@with_session
def import_(session: Session, volume: str, docker_volume: str) -> None:
    """Fill an empty volume from a tar archive on stdin, which may be compressed. A bad archive changes nothing."""
    from daemon.cli import volume_archives

    if docker_volume:
        from daemon.cli import user_engine

        user_engine.require_unused(docker_volume)
        count = volume_archives.upload(session, volume, user_engine.archive({".": docker_volume}))
    elif sys.stdin.isatty():
        raise InvalidInput(f"no archive was given; use `encamp volume import {volume} <FILE.tar`")
    else:
        count = volume_archives.upload(session, volume, volume_archives.decompressed(sys.stdin.buffer))
    session.console.line(f'Imported {size(count)} into volume "{volume}".')
