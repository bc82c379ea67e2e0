"""`encamp plugin status`, `volume deregister` and `volume detach`, and the CSI half of the other volume commands."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

import click

from daemon.api import csi as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete
from daemon.cli.terminal.text import clean
from daemon.cli.views import csi as view
from daemon.model.errors import Conflict, DeadlineExceeded, NotFound
from daemon.model.storage.csi import AttachmentState
from daemon.model.storage.volume import DELETING, PENDING, READY
lazy from daemon.jobspec.csi_volume_file import CSIVolumeFile

#: a plugin has two minutes for a call.
_WAIT_S = 180.0
#: for a release that is in progress, as just after `job stop`.
_RELEASE_S = 10.0


@command("status", example="encamp plugin status\nencamp plugin status nfs")
@click.argument("plugin", default="")
@option(
    "-type", type=click.Choice(["csi"]), expose_value=False, help="All plugins in this list have this type."
)
@verbose_option
@json_option
@with_session
def plugin_status(session: Session, plugin: str, verbose: bool, as_json: bool) -> None:
    """List the CSI plugins that run in the cluster, or show one with its tasks."""
    if plugin:
        found = session.call(api.CSI_PLUGIN_GET, id=plugin).plugin
        session.show(found, partial(view.plugin, verbose=verbose), as_json=as_json)
    else:
        session.show(session.call(api.CSI_PLUGIN_LIST).plugins, view.plugins, as_json=as_json)


@command("deregister", example="encamp volume deregister data")
@click.argument("volume", shell_complete=complete.volumes)
@option("-force", is_flag=True, help="Deregister the volume even if it is still mounted or attached.")
@with_session
def deregister(session: Session, volume: str, force: bool) -> None:
    """Remove a CSI volume from the cluster, and leave its data in the storage."""
    if not force:
        _await_release(session, volume)
    session.call(api.CSI_DEREGISTER, id=volume, force=force)
    session.console.line(f'Deregistered volume "{volume}"; its data stays in the storage.')


@command("detach", example="encamp volume detach data 4d2f")
@click.argument("volume", shell_complete=complete.volumes)
@click.argument("node", shell_complete=complete.nodes)
@with_session
def detach(session: Session, volume: str, node: str) -> None:
    """Release a CSI volume without waiting until NODE has unmounted it.

    Make sure first that the node is off, or that its tasks have stopped: otherwise two nodes may write to the volume.
    """
    session.call(api.CSI_DETACH, id=volume, node=node)
    _wait(
        session,
        volume,
        session.namespace,
        lambda found: not any(each.is_forced for each in found.attachments),
    )
    session.console.line(f'Detached volume "{volume}" from node {node}.')


def put(session: Session, wanted: CSIVolumeFile, *, detach: bool) -> None:
    """Create or register a volume."""
    id_, namespace = wanted.volume.id, wanted.volume.namespace or session.namespace
    session.call(api.CSI_PUT, volume=wanted.volume, secrets=wanted.secrets, namespace=namespace)
    if detach:
        session.console.line(f'Volume "{id_}" is pending.')
        return
    volume = _wait(session, id_, namespace, lambda found: found.volume.state != PENDING).volume
    if volume.state != READY:
        session.call(api.CSI_DEREGISTER, id=id_, namespace=namespace)
        raise Conflict(f'the plugin has refused volume "{id_}": {clean(volume.state_description)}')
    session.console.line(f'Volume "{id_}" is ready, with the external ID {clean(volume.external_id)}.')


def show(session: Session, found: api.CSIVolumeResponse, *, verbose: bool, as_json: bool) -> None:
    """Print one volume."""
    whole = {**view.plain(found.status), "Allocations": found.allocations}
    session.show(whole, view.whole(found.status, verbose=verbose), as_json=as_json)


def delete(session: Session, id_: str, *, detach: bool) -> None:
    """Delete a volume with its data."""
    _await_release(session, id_)
    session.call(api.CSI_DELETE, id=id_)
    if detach:
        session.console.line(f'Volume "{id_}" is being deleted.')
        return
    with suppress(NotFound):
        left = _wait(session, id_, session.namespace, lambda found: found.volume.state != DELETING).volume
        raise Conflict(f'volume "{id_}" was not deleted: {clean(left.state_description)}')
    session.console.line(f'Deleted volume "{id_}".')


def _await_release(session: Session, id_: str) -> None:
    def is_steady(found: api.CSIVolumeStatus) -> bool:
        return all(
            row.state == AttachmentState.ATTACHED and not any(each.is_over for each in row.claims)
            for row in found.attachments
        )

    with suppress(DeadlineExceeded):
        _wait(session, id_, session.namespace, is_steady, _RELEASE_S)


def _wait(
    session: Session,
    id_: str,
    namespace: str,
    is_done: Callable[[api.CSIVolumeStatus], bool],
    limit_s: float = _WAIT_S,
) -> api.CSIVolumeStatus:
    """The volume when the condition holds; meanwhile, say what it waits for. Raises: NotFound, DeadlineExceeded."""
    told = {""}
    for answer in session.watch(api.CSI_GET, 5, limit_s, id=id_, namespace=namespace, allow_stale=False):
        found = answer.status
        if is_done(found):
            return found
        for why in (found.volume.state_description, *map(view.reason, found.attachments)):
            if why not in told:
                told.add(why)
                session.console.note(f'Volume "{id_}": {clean(why)}')
    raise DeadlineExceeded(f"the plugin has not finished yet; `encamp volume status {id_}` shows the result")
