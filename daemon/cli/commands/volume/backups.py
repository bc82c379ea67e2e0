"""`encamp volume backup|backups|restore|confirm`."""

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import click

from daemon.api import volume_data as api
from daemon.api.backups import BACKUP_PASSWORD, REPOSITORY_LIST
from daemon.api.jobs import JOB_GET
from daemon.api.private_network import ASKING_NODES_S, NETWORK_STATUS
from daemon.api.rehearsals import REHEARSAL_LIST
from daemon.api.volumes import VOLUME_GET, VOLUME_SUMMARIES, VolumeSummary
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.volume_follow import await_backup, follow
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm as confirm_step
from daemon.cli.terminal.text import clean, iso, pairs
from daemon.cli.views import volumes as view
from daemon.cli.views.rehearsals import last_starts
from daemon.cli.volumes.left_copies import newer_copy, take_copies
from daemon.cli.volumes.vacant import vacant_ids
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.networking.private_network import PairState
from daemon.model.storage.volume import BACKUP, DELETING, DynamicVolume, VolumeKind
lazy from daemon.cli.volumes import backup_files
lazy from daemon.cli.volumes.node_bound_jobs import following_their_data

#: how long a new leader may wait for nodes before it marks them as down.
_UNHEARD_S = 300.0
_FORCED = "`encamp volume restore -force -job JOB`"

_volume_argument = click.argument("volume", default="", shell_complete=complete.volumes)
_job_option = complete.job_option("All volumes of this job.")
_detach_option = option("-detach", is_flag=True, help="Do not wait for the result.")


@command("backup", example="encamp volume backup pg\nencamp volume backup -job db")
@_volume_argument
@_job_option
@_detach_option
@with_session
def backup(session: Session, volume: str, job: str, detach: bool) -> None:
    """Back up a volume, or those of a job, as their `backup` blocks say.

    All volumes of an application are read as they were in one short freeze of its tasks. With `stop_tasks`, the tasks
    stop instead, and replicas take turns.
    """
    if bool(volume) == bool(job):
        raise InvalidInput("specify either a volume or -job")
    if job:
        session, job = resolve.in_namespace(session, job)
        back_up_job(session, job, session.namespace, detach=detach)
        return
    if not detach:
        await_backup(session, volume, session.namespace)
    session.call(api.VOLUME_BACKUP, id=volume)
    follow(session, volume, detach=detach)


def _last_operation(session: Session, volume: DynamicVolume) -> str:
    operation = session.call(VOLUME_GET, id=volume.id, namespace=volume.namespace).volume.operation
    return operation.id if operation is not None else ""


def back_up_job(session: Session, job: str, namespace: str, *, detach: bool = False) -> None:
    """Raises: NotFound, Conflict."""
    begun: set[str] = set()

    def back_up(volume: DynamicVolume) -> None:
        if begun and _last_operation(session, volume) in begun:
            return  # it was frozen together with the volumes of another node
        if not detach:
            await_backup(session, volume.id, volume.namespace)
        session.call(api.VOLUME_BACKUP, id=volume.id, namespace=volume.namespace, with_companions=True)
        begun.add(_last_operation(session, volume))
        follow(session, volume.id[:8], detach=detach, namespace=volume.namespace)

    _run_one_at_a_time(_one_of_each_set(session, _backed_up_volumes_of(session, job, namespace)), back_up)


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
        plain = [{"Repository": each.location, "Password": each.password} for each in found]
        session.show(plain, pairs(item for each in plain for item in each.items()), as_json=as_json)
        return
    pages = list(session.pages(REPOSITORY_LIST, prefix=name))
    rows = [each for page in pages for each in page.repositories if name in ("", each.volume_name)]
    now_ns = time.time_ns()
    if name:
        report = view.snapshots(rows, pages[0].writer, now_ns)
    else:
        vacant = vacant_ids(session, (row.volume_name for row in rows), session.namespace)
        report = view.repositories([row for row in rows if row.error or row.volume_id not in vacant], now_ns)
    report += last_starts(session.call(REHEARSAL_LIST).jobs, rows, now_ns)
    session.show(rows, report, as_json=as_json)


@command("confirm", example="encamp volume confirm pg")
@click.argument("volume", shell_complete=complete.volumes)
@with_session
def confirm(session: Session, volume: str) -> None:
    """Confirm that a volume has become far smaller on purpose, so that `keep` may remove its older snapshots again."""
    session.call(api.VOLUME_CONFIRM, id=volume)
    session.console.line(f'The next backups of volume "{volume}" may remove old snapshots again.')


@command(
    "restore",
    example="encamp volume restore -job db\nencamp volume restore -in-place -job photos\n"
    "encamp volume restore -snapshot 4f1c09ab -node m2 -force pg\n"
    "encamp volume restore -lost -force -in-place\nencamp volume restore -path 2026/beach.jpg -to . pictures",
)
@_volume_argument
@_job_option
@option(
    "-lost",
    is_flag=True,
    help="All volumes of the nodes that are down or gone, in all namespaces. Each gets its backup, or a newer copy "
    "that a move has left. Needs -force.",
)
@option(
    "-with-linked",
    is_flag=True,
    help="With -job: also restore the other volumes of jobs that share one with it.",
)
@option(
    "-exclude",
    "excluded",
    multiple=True,
    metavar="VOLUME",
    help="With -job or -lost: a volume to leave out, such as one that is newer than the backup. Can be repeated.",
)
@option(
    "-in-place",
    is_flag=True,
    help="Put the data of registered directories and project folders back at its paths.",
)
@option("-snapshot", default=None, metavar="ID", help="The snapshot to restore. Default: the newest.")
@option(
    "-cluster", default="", metavar="ID", help="Whose snapshots to restore, if several clusters have written."
)
@option(
    "-node",
    "node_id",
    default="",
    metavar="NODE",
    help="Restore on this node.",
    shell_complete=complete.nodes,
)
@option(
    "-force", is_flag=True, help="Restore although the volume's node is unreachable. Power that off first."
)
@option(
    "-skip-space-check", is_flag=True, help="Restore although the files seem too large, as sparse ones do."
)
@option(
    "-path",
    default="",
    metavar="FILE",
    help="Only fetch this file or folder of VOLUME, and change no volume.",
)
@option(
    "-to",
    "folder",
    type=click.Path(file_okay=False, path_type=Path),
    default=None,
    metavar="DIR",
    help="With -path: the folder on this machine. Default: the current one.",
)
@option(
    "-yes", is_flag=True, help="Do not ask before a job gets another node, or a project leaves its folder."
)
@_detach_option
@with_session
def restore(
    session: Session, /, volume: str, job: str, lost: bool, with_linked: bool, detach: bool, **options: Any
) -> None:
    """Restore backups into new directories or in place, and restart the jobs with them.

    With -job or -lost, the volumes of an application come from one backup, and change in one switch. The replaced data
    stays until you delete it.
    """
    if [bool(volume), bool(job), lost].count(True) != 1:
        raise InvalidInput("specify either a volume, -job or -lost")
    if options["snapshot"] == "":
        raise InvalidInput(
            "-snapshot is empty, as from an unset shell variable; name a snapshot, or leave the option out to "
            "restore the newest"
        )
    options["snapshot"] = options["snapshot"] or ""
    session, job = resolve.in_namespace(session, job)
    path, folder, yes = options.pop("path"), options.pop("folder"), options.pop("yes")
    if path or folder:
        _fetch_file(session, volume, path, folder or Path(), options)
        return
    _check_restore_options(session, options, job=job, lost=lost)
    begun: set[str] = set()
    restore_set = partial(_restore_set, session, options, begun, yes=yes, detach=detach)
    if lost:
        _restore_lost(session, restore_set, options["excluded"])
        return
    if job:
        if options["force"]:
            _await_node_statuses(session, session.namespace)
        own = _backed_up_volumes_of(session, job, session.namespace)
        wanted = _without(own, options["excluded"])
        volumes = _with_snapshot(session, wanted, options["snapshot"])
        unnamed = [each for each in wanted if each not in volumes]
        volumes = _without_leftovers(session, volumes, _summaries(session, session.namespace))
        if not with_linked:
            _require_unlinked(session, job, own)
        _warn_of_lost_exclusions(session, options["excluded"])
        _check_folders(session, wanted, in_place=options["in_place"], yes=yes)
        _run_one_at_a_time(_one_of_each_set(session, volumes), restore_set)
        if kept := sorted({each.name for each in unnamed if _last_operation(session, each) not in begun}):
            session.console.warn(
                f"the snapshot is of a backup without {', '.join(kept)}, which keep their present data"
            )
        return
    details = session.call(VOLUME_GET, id=volume)
    _check_folders(session, [details.volume], in_place=options["in_place"], yes=yes)
    session.call(api.VOLUME_RESTORE, id=volume, **options)
    if others := details.backed_up_with:
        session.console.warn(
            f"its job also writes to {', '.join(others)}, which keep their present data; -job restores all together"
        )
    follow(session, volume, detach=detach)


def _fetch_file(session: Session, volume: str, path: str, folder: Path, options: dict[str, Any]) -> None:
    snapshot, cluster = options.pop("snapshot"), options.pop("cluster")
    if not (volume and path) or any(options.values()):
        raise InvalidInput("-path takes one volume, and only the options -to, -snapshot and -cluster")
    backup_files.fetch(session, volume, path, folder, snapshot=snapshot, cluster=cluster)


def _restore_set(
    session: Session,
    options: dict[str, Any],
    begun: set[str],
    volume: DynamicVolume,
    *,
    yes: bool,
    detach: bool,
    from_copies: bool = False,
) -> None:
    """Restore a volume and those that are backed up with it. `begun`: the ids of this command's operations."""
    if begun and _last_operation(session, volume) in begun:
        return  # it was restored together with the volumes of another node
    with ExitStack() as stack:
        node_id = options["node_id"]
        if options["force"]:
            keys = _keys_of_set(session, volume)
            of_set = [
                summary for summary in _summaries(session, volume.namespace) if summary.volume.key in keys
            ]
            job_ids = {job_id for summary in of_set for job_id in summary.writers}
            agreed = yes or _is_rehearsal(session)
            node_id = stack.enter_context(
                following_their_data(session, of_set[0], job_ids, node_id, yes=agreed)
            )
        fields: dict[str, Any] = options | {
            "id": volume.id,
            "namespace": volume.namespace,
            "node_id": node_id,
        }
        if from_copies:
            take_copies(session, fields, _summaries_with_copies(session, volume.namespace), detach=detach)
            return
        session.call(api.VOLUME_RESTORE, with_companions=True, **fields)
        begun.add(_last_operation(session, volume))
        follow(session, volume.id[:8], detach=detach, namespace=volume.namespace)


def _check_restore_options(session: Session, options: dict[str, Any], *, job: str, lost: bool) -> None:
    """Refuse options that do not go together. Raises: InvalidInput."""
    if options["excluded"] and not (job or lost):
        raise InvalidInput("-exclude needs -job or -lost")
    if options["snapshot"] and (lost or options["cluster"]):
        raise InvalidInput("-snapshot names one snapshot, so it cannot be combined with -lost or -cluster")
    if lost and not options["force"]:
        if _is_rehearsal(session):
            raise InvalidInput("add -force; in this rehearsal, that does not affect the real cluster")
        raise InvalidInput(
            "the lost nodes may have newer data, and may still write; power them off, and add -force"
        )


def _is_rehearsal(session: Session) -> bool:
    """In a rehearsal, the machines that seem lost are those of the real cluster, and must keep running."""
    try:
        return session.call(REPOSITORY_LIST).writer.is_rehearsal
    except PermissionDenied:
        return False


def _summaries_with_copies(session: Session, namespace: str) -> list[VolumeSummary]:
    pages = session.pages(VOLUME_SUMMARIES, namespace=namespace, allow_stale=False)
    kept = (each for page in pages for each in page.summaries if each.volume.state != DELETING)
    return [each for each in kept if not each.volume.is_standby]


def _summaries(session: Session, namespace: str) -> list[VolumeSummary]:
    return [each for each in _summaries_with_copies(session, namespace) if not each.volume.copy_of]


def _backed_up_volumes_of(session: Session, job: str, namespace: str) -> list[DynamicVolume]:
    """The volumes that the job writes to and that have a `backup` block. Raises: NotFound."""
    summaries = [summary for summary in _summaries(session, namespace) if job in summary.writers]
    volumes = [summary.volume for summary in summaries]
    if not volumes:
        _require_job(session, job, namespace)
    if not any(summary.volume.backup and not summary.is_vacant for summary in summaries):
        raise NotFound(
            f"job {job!r} writes to no volume with a backup block; `encamp help backups` shows how to add one"
        )
    if without := [each.name for each in volumes if not each.backup]:
        session.console.warn(f"these volumes have no backup block, and are left out: {', '.join(without)}")
    return [each for each in volumes if each.backup]


def _require_job(session: Session, job: str, namespace: str) -> None:
    """Raises: NotFound."""
    try:
        with suppress(PermissionDenied):
            session.call(JOB_GET, id=job, namespace=namespace)
    except NotFound:
        raise NotFound(
            f"there is no job {job!r} in the namespace {namespace or 'default'}; `encamp job status` lists the jobs"
        ) from None


def _without(volumes: list[DynamicVolume], excluded: Sequence[str]) -> list[DynamicVolume]:
    """The volumes that -exclude leaves. Raises: InvalidInput."""
    names = {volume.name for volume in volumes}
    if not set(excluded) < names:
        raise InvalidInput(
            f"-exclude takes some, but not all, of the job's volumes: {', '.join(sorted(names))}"
        )
    return [volume for volume in volumes if volume.name not in excluded]


def _without_leftovers(
    session: Session, volumes: list[DynamicVolume], summaries: Iterable[VolumeSummary]
) -> list[DynamicVolume]:
    """Leave out the volumes that their jobs no longer use and that have no snapshot, unless there are no others."""
    leftover_ids = {
        summary.volume.id
        for summary in summaries
        if summary.jobs and summary.jobs == summary.former_writers and not summary.snapshots
    }
    wanted = [volume for volume in volumes if volume.id not in leftover_ids]
    if not wanted:
        return volumes
    if names := [volume.name for volume in volumes if volume.id in leftover_ids]:
        session.console.warn(
            f"these volumes are no longer used and have no known snapshot, and are left out: {', '.join(names)}"
        )
    return wanted


def _check_folders(session: Session, volumes: Sequence[DynamicVolume], *, in_place: bool, yes: bool) -> None:
    """A project that has left its folder does not return by itself, so that needs a confirmation.

    Raises: InvalidInput, click.Abort.
    """
    for volume in (volume for volume in volumes if volume.kind is VolumeKind.FOLDER):
        path = clean(volume.host_path)
        if in_place and volume.plugin_id:
            session.console.warn(
                f'the project has left its folder for {path}, and -in-place does not bring it back; see "Change the '
                'folder of a project" in `encamp help compose`'
            )
        elif not (in_place or volume.plugin_id or yes):
            effect = f"the project leaves {path}, and edits there have no effect"
            confirm_step(
                f"Without -in-place, {effect}. Continue?",
                f"nothing was restored; add -in-place to get the data back at its paths. With -yes instead, {effect}",
            )


def _warn_of_lost_exclusions(session: Session, excluded: Sequence[str]) -> None:
    if not excluded:
        return
    for summary in _summaries(session, session.namespace):
        name = summary.volume.name
        if summary.is_lost and name in excluded:
            session.console.warn(
                f'the job cannot start while the volume "{name}" is on a lost node. `encamp volume restore -force '
                f"{name}` restores its own newest snapshot; to start without its data, use `encamp volume delete "
                f"-force {name}`, and create it again"
            )


def _require_unlinked(session: Session, job: str, own: Sequence[DynamicVolume]) -> None:
    """Raises Conflict, if the job's volumes are backed up together with those of another job."""
    linked = {name for each in own for name in session.call(VOLUME_GET, id=each.id).backed_up_with}
    # the job's own anonymous volume may never have been bound to it
    foreign = {
        summary.volume.name
        for summary in _summaries(session, session.namespace)
        if set(summary.writers) - {job}
    }
    if others := sorted((linked & foreign) - {each.name for each in own}):
        raise Conflict(
            f"job {job!r} shares a volume with a job that also writes to {', '.join(others)}; -with-linked restores "
            "those too, and `encamp volume restore VOLUME` only one volume"
        )


def _with_snapshot(session: Session, volumes: list[DynamicVolume], snapshot: str) -> list[DynamicVolume]:
    """The volumes of the one replica that a snapshot belongs to; all volumes if none has it."""
    rows = (each for page in session.pages(REPOSITORY_LIST) for each in page.repositories)
    names = {each.volume_name for each in rows if snapshot[:8] in each.snapshots}
    return [each for each in volumes if each.name in names] or volumes


def _keys_of_set(session: Session, volume: DynamicVolume) -> set[tuple[str, str, str]]:
    """The keys of a volume, and of those that are backed up together with it."""
    others = session.call(VOLUME_GET, id=volume.id, namespace=volume.namespace).backed_up_with
    return {(volume.namespace, name, volume.node_id) for name in (volume.name, *others)}


def _one_of_each_set(session: Session, volumes: Iterable[DynamicVolume]) -> list[DynamicVolume]:
    """One volume of each set that is backed up together, preferably one with `stop_tasks`."""
    representatives = []
    covered: set[tuple[str, str, str]] = set()
    # the result names this volume, which should be one that the user knows
    named_first = sorted(volumes, key=lambda volume: volume.kind is VolumeKind.ANONYMOUS)
    for volume in sorted(named_first, key=lambda each: not (each.backup and each.backup.stop_tasks)):
        if volume.key not in covered:
            representatives.append(volume)
            covered |= _keys_of_set(session, volume)
    return representatives


def _run_one_at_a_time(
    volumes: Sequence[DynamicVolume], operate: Callable[[DynamicVolume], None], failures: Sequence[str] = ()
) -> None:
    """Begin and follow an operation on each volume, even after a failure. `failures`: those known already."""
    failures = list(failures)
    for volume in volumes:
        try:
            operate(volume)
        except (Conflict, NotFound, InvalidInput, PermissionDenied) as error:
            failures.append(clean(error.message))
    if failures:
        raise Conflict("\n".join(failures))


def _is_unsettled(summary: VolumeSummary) -> bool:
    """Whether its node may still return, or the servers have yet to end the backup that was lost with the node."""
    operation = summary.volume.operation
    is_in_backup = operation is not None and operation.kind == BACKUP and bool(operation.steps)
    return summary.is_unheard or (summary.is_lost and is_in_backup)


def _await_node_statuses(session: Session, namespace: str) -> None:
    """Wait until each volume's node is known to be up or down. In a restored state, all count as ready at first."""
    until_s = time.monotonic() + _UNHEARD_S
    with session.console.patience("the silent nodes to return, or to be marked as down"):
        while any(map(_is_unsettled, _summaries(session, namespace))):
            if time.monotonic() > until_s:
                raise Conflict(
                    "some nodes are neither back nor down; see `encamp node status`, and try again"
                )
            time.sleep(1)


def _nodes_in_tunnels(session: Session) -> set[str]:
    """The ids of the nodes that respond to another one in the private network."""
    try:
        nodes = session.call(NETWORK_STATUS, timeout_s=ASKING_NODES_S).nodes
    except EncampError:
        # the token may not read nodes
        return set()
    return {pair.peer_id for node in nodes for pair in node.pairs if pair.state is PairState.CONNECTED}


def _why_not_gone(lost: VolumeSummary, running: set[str]) -> str:
    """Why the data of a lost volume may return; or "". `running`: ids of nodes."""
    if lost.volume.node_id in running:
        return (
            f"its node {clean(lost.node_name)} is running: it responds in the private network, but reaches no "
            "server. Its data is still there; see `encamp help private-network`"
        )
    if lost.is_shut_down:
        return (
            f"its node {clean(lost.node_name)} was drained or shut down, and may only be rebooting. If it will not "
            f"return, use {_FORCED}"
        )
    return ""


def _why_not_restored(lost: VolumeSummary, summaries: Iterable[VolumeSummary], running: set[str]) -> str:
    """Why the backup of a lost volume may not be the best data that is left; or ""."""
    if why := _why_not_gone(lost, running):
        return why
    if (newest := newer_copy(lost, summaries)) is None:
        return ""
    why = (
        f"a move has left the copy {newest.volume.id[:8]} on {clean(newest.node_name)}, with the data of "
        f"{iso(newest.volume.moved_ns)}, which could not be taken"
    )
    if lost.last_backup_ns:
        why += f". For the older backup of {iso(lost.last_backup_ns)}, use {_FORCED}"
    return why


def _reasons_to_skip(
    session: Session, lost: Sequence[VolumeSummary], summaries: Sequence[VolumeSummary]
) -> dict[tuple[str, str, str], str]:
    """By the key of a lost volume. The volumes of one backup are skipped together."""
    reasons = {}
    running = _nodes_in_tunnels(session)
    for each in lost:
        why = _why_not_restored(each, summaries, running)
        if not why:
            continue
        reasons[each.volume.key] = why
        if each.volume.backup:
            for key in sorted(_keys_of_set(session, each.volume)):
                reasons.setdefault(key, f'it is backed up together with "{each.volume.name}"')
    return reasons


def _how_to_give_up(volumes: Sequence[DynamicVolume]) -> str:
    deletions = ", ".join(
        f"`encamp volume delete -namespace {volume.namespace} -force {volume.id[:8]}`" for volume in volumes
    )
    return (
        f"No backup is known of {', '.join(volume.name for volume in volumes)}. If there is none, give that data up: "
        f"stop the job, run {deletions}, and repeat this command. Then run the job's file again: a Compose project "
        "creates empty volumes, and another job needs `encamp volume create` first"
    )


def _lost_among(summaries: Iterable[VolumeSummary], excluded: Sequence[str] = ()) -> list[VolumeSummary]:
    volumes = (summary for summary in summaries if not summary.volume.copy_of)
    return [summary for summary in volumes if summary.is_lost and summary.volume.name not in excluded]


def _take_newer_copies(
    session: Session,
    restore_set: Callable[..., None],
    summaries: list[VolumeSummary],
    excluded: Sequence[str],
) -> list[str]:
    """For the lost volumes of which a move has left newer data than their backups have. Returns the failures."""
    candidates = [lost for lost in _lost_among(summaries, excluded) if newer_copy(lost, summaries)]
    running = _nodes_in_tunnels(session) if candidates else set()
    failures = []
    for lost in (candidate for candidate in candidates if not _why_not_gone(candidate, running)):
        # it may have returned together with an earlier one
        if any(
            each.volume.id == lost.volume.id
            for each in _lost_among(_summaries(session, lost.volume.namespace))
        ):
            try:
                restore_set(lost.volume, from_copies=True)
            except (Conflict, NotFound, InvalidInput, PermissionDenied, Unavailable) as error:
                failures.append(clean(error.message))
    return [*dict.fromkeys(failures)]


def _restore_lost(session: Session, restore_set: Callable[..., None], excluded: Sequence[str]) -> None:
    _await_node_statuses(session, "*")
    summaries = _summaries_with_copies(session, "*")
    lost = _lost_among(summaries)
    if unknown := sorted(set(excluded) - {summary.volume.name for summary in lost}):
        raise InvalidInput(f"-exclude takes only lost volumes, and these are not: {', '.join(unknown)}")
    if not lost:
        session.console.line("No volume is on a node that is down or gone.")
    failures = _take_newer_copies(session, restore_set, summaries, excluded)
    summaries = _summaries_with_copies(session, "*")
    lost = _lost_among(summaries, excluded)
    reasons = _reasons_to_skip(session, lost, summaries)
    failures += [f'volume "{name}" was not restored, because {why}' for (_, name, _), why in reasons.items()]
    volumes = [each.volume for each in lost if each.volume.key not in reasons]
    if without := [each.name for each in volumes if not each.backup]:
        failures.append(
            f"these volumes have no backup block, and were not restored: {', '.join(without)}. To start their jobs "
            "without that data, use `encamp volume delete -force`, and create them again"
        )
    with_backups = [volume for volume in volumes if volume.backup]
    representatives = _one_of_each_set(session, _without_leftovers(session, with_backups, lost))

    def restore_if_still_lost(volume: DynamicVolume) -> None:
        # the restores before this one may have taken hours
        for each in _summaries(session, volume.namespace):
            if each.volume.id == volume.id and not each.is_lost:
                raise Conflict(f'volume "{each.volume.name}" was not restored, because its node is up again')
        try:
            restore_set(volume)
        except (Conflict, NotFound) as error:
            keys = _keys_of_set(session, volume)
            remaining = (each for each in _summaries(session, volume.namespace) if each.volume.key in keys)
            unsaved = [each.volume for each in remaining if each.is_lost and not each.snapshots]
            if not unsaved:
                raise
            raise Conflict(f"{error.message.rstrip('.')}. {_how_to_give_up(unsaved)}") from None

    _run_one_at_a_time(representatives, restore_if_still_lost, failures)
