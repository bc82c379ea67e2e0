"""`encamp volume move|accept|cancel|release|export|import`."""

import shlex
import sys

import click

from daemon.api import volume_data as api
from daemon.api.volumes import VOLUME_GET, VOLUME_SUMMARIES
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.volume_follow import await_node, follow
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import clean, size
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied
from daemon.model.storage.volume import READY
lazy from daemon.cli.compose import user_engine
lazy from daemon.cli.volumes import archives as volume_archives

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


@command("accept", example="encamp volume accept photos\nencamp volume accept pg.found-4f1c09ab")
@_volume_argument
@with_session
def accept(session: Session, volume: str) -> None:
    """Let jobs and backups use the directory that is now at a volume's path, although it is another one, or empty.

    For a copy that was found after a restore of the state: make it the volume. The replaced data stays.
    """
    before = session.call(VOLUME_GET, id=volume).volume
    session.call(api.VOLUME_ACCEPT, id=before.id)
    after = await_node(session, before.copy_of or before.id, session.namespace)
    if after.state != READY:
        raise Conflict(f'volume "{after.name}" is still {after.state}: {clean(after.state_description)}')
    session.console.line(f'Volume "{after.name}" now uses the data at {clean(after.place)}.')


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
    session, job = resolve.in_namespace(session, job)
    session.call(api.VOLUME_RELEASE, job_id=job, volume=volume)
    if volume and _is_lost_everywhere(session, volume):
        session.console.line(
            f'Job "{job}" is released from the volume "{volume}", but no running node has another one of that name. '
            f"`encamp job why {shlex.quote(job)}` shows how to start without its data."
        )
        return
    what = f'volume "{volume}"' if volume else "its host paths"
    session.console.line(f'Job "{job}" may now start without the data in {what}. No data was deleted.')


def _is_lost_everywhere(session: Session, name: str) -> bool:
    try:
        summaries = [each for page in session.pages(VOLUME_SUMMARIES) for each in page.summaries]
    except PermissionDenied:
        return False
    named = [each for each in summaries if each.volume.name == name]
    return bool(named) and all(each.is_lost for each in named)


@command("export", example="encamp volume export pg >pg.tar")
@_volume_argument
@option("-path", default="", metavar="DIRECTORY", help="Export only this directory of the volume.")
@with_session
def export(session: Session, volume: str, path: str) -> None:
    """Write the files of a volume to stdout as a tar archive, with their owners, modes and extended attributes."""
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
    if docker_volume:
        user_engine.require_unused(docker_volume)
        count = volume_archives.upload(session, volume, user_engine.archive({".": docker_volume}))
    elif sys.stdin.isatty():
        raise InvalidInput(f"no archive was given; use `encamp volume import {volume} <FILE.tar`")
    else:
        count = volume_archives.upload(session, volume, volume_archives.decompressed(sys.stdin.buffer))
    session.console.line(f'Imported {size(count)} into volume "{volume}".')
