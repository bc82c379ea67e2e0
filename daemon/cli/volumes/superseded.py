"""`volume delete -superseded`: clears the copies that moves and restores have left."""

from collections.abc import Sequence

from daemon.api.volumes import VOLUME_DELETE, VOLUME_SUMMARIES, VolumeSummary
from daemon.cli.connection.session import Session
from daemon.cli.following.volume_follow import await_deletion
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.storage.volume import DELETING, READY, Role


def delete_superseded(session: Session, name: str, job: str, *, force: bool, yes: bool) -> None:
    """Of the volume with this name, of a job's volumes, or of all in the namespace. Raises: EncampError."""
    if session.settings.namespace == "*":
        raise InvalidInput("-superseded needs one namespace; select it with -namespace")
    pages = session.pages(VOLUME_SUMMARIES, allow_stale=False)
    summaries = [summary for page in pages for summary in page.summaries if summary.volume.state != DELETING]
    current = [each for each in summaries if not (each.volume.copy_of or each.volume.is_standby)]
    chosen = [
        summary for summary in current if name in ("", summary.volume.name) and job in ("", *summary.jobs)
    ]
    if (name or job) and not chosen:
        wanted = f"has the name {name!r}" if name else f"belongs to the job {job!r}"
        raise NotFound(f"no volume {wanted}; `encamp volume list` lists all")
    names = {summary.volume.name for summary in chosen}
    doomed = []
    for copy in summaries:
        if copy.volume.role is not Role.SUPERSEDED or ((name or job) and copy.volume.copy_of not in names):
            continue
        if why := _why_kept(copy, current, force=force):
            session.console.warn(clean(f'"{copy.volume.name}" stays, because {why}'))
        else:
            doomed.append(copy)
    if not doomed:
        session.console.line("There is no superseded copy to delete.")
        return
    confirm_plan(session.console, "This", map(_step, doomed), yes=yes, dry_run=False)
    _delete(session, doomed)


def _why_kept(copy: VolumeSummary, current: Sequence[VolumeSummary], *, force: bool) -> str:
    successors = [summary.volume for summary in current if summary.volume.name == copy.volume.copy_of]
    if not successors or any(volume.state != READY for volume in successors):
        return f'the volume "{copy.volume.copy_of}" is gone or not ready, so this may be its only data'
    if copy.is_lost and not force:
        return "its node is down or gone; -force deregisters it"
    return ""


def _step(copy: VolumeSummary) -> str:
    volume = copy.volume
    place = f"{volume.host_path} on {copy.node_name or 'a node that is gone'}"
    if copy.is_lost or not volume.plugin_id:
        return f'deregister "{volume.name}", and leave {place}'
    return f'delete "{volume.name}", with its data in {place}'


def _delete(session: Session, copies: Sequence[VolumeSummary]) -> None:
    for copy in copies:
        session.call(VOLUME_DELETE, id=copy.volume.id, force=copy.is_lost)
    failures = []
    for volume in (copy.volume for copy in copies):
        if failure := await_deletion(session, volume):
            failures.append(f"{failure}; its node will retry")
        else:
            session.console.line(clean(f'Deleted volume "{volume.name}".'))
    if failures:
        raise Conflict("\n".join(failures))
