"""Follows a move, restore or backup of a volume to its end."""

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import asdict, replace

from daemon.api.backups import REPOSITORY_LIST
from daemon.api.jobs import JOB_GET
from daemon.api.nodes import NODE_GET
from daemon.api.volumes import VOLUME_GET, VolumeResponse
from daemon.cli.connection.session import Session
from daemon.cli.following.volume_users import await_lost_jobs, await_users
from daemon.cli.outage import insist
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, iso, short
from daemon.cli.views.volumes import STEPS, amount, lost
from daemon.cli.volumes.vacant import vacant_ids
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    EncampError,
    NotFound,
    PermissionDenied,
)
from daemon.model.node import Node
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.backup import SNAPSHOTS_LISTED, BackupRepository
from daemon.model.storage.snapshots import Release
from daemon.model.storage.volume import BACKUP, MOVE, READY, RESTORE, DynamicVolume, Step, VolumeOperation

#: how long the servers may be unreachable, as during an election.
_OUTAGE_S = 60.0
#: a plugin has a minute, and may have to wait for others.
_WAIT_S = 180.0
_AFTER_MIGRATION = "If a migration has run since that snapshot, deploy again, or revert the job."


class DrainMoves:
    """What a drain with `move_volumes` does with the volumes of its node."""

    def __init__(self, session: Session, node_id: str) -> None:
        self._session = session
        self._node_id = node_id
        #: by volume id.
        self._last_texts: dict[str, str] = {}
        self._began_ns: int | None = None
        self._due_s = 0.0
        #: the names of the volumes whose last move has failed.
        self._unmoved: set[str] = set()

    def news(self, node: Node) -> Iterator[str]:
        """A line for each volume whose move has changed since the last call, and a progress line every 10 s.

        Also records which moves have failed, for `conclude`.
        """
        if node.drain_strategy is not None and node.drain_strategy.move_volumes:
            self._began_ns = node.drain_strategy.started_at_ns
        if self._began_ns is None:
            return
        self._unmoved.clear()
        with suppress(PermissionDenied, NotFound):
            volumes = self._session.volumes(namespace="*")
            for volume in volumes:
                is_or_was_here = volume.node_id == node.id or volume.id in self._last_texts
                if volume.copy_of or not is_or_was_here:
                    continue
                text = self._text(volume, self._began_ns, has_ended=node.drain_strategy is None)
                if _move_error(volume, self._began_ns):
                    self._unmoved.add(volume.name)
                has_progress = volume.step and volume.step != Step.WAIT
                is_due = has_progress and time.monotonic() > self._due_s
                if is_due or text != self._last_texts.get(volume.id, ""):
                    self._due_s = time.monotonic() + 10
                    details = self._session.call(VOLUME_GET, id=volume.id, namespace=volume.namespace)
                    yield clean(f'Volume "{volume.name}": {text or "waiting"} {amount(details)}'.strip())
                self._last_texts[volume.id] = text

    def conclude(self, before: Sequence[Allocation], after: Sequence[Allocation]) -> None:
        """Fail if a volume could not move, and else wait until the moved jobs run again.

        Takes the node's allocations at the beginning and the end of a complete drain. Raises: Conflict.
        """
        if self._unmoved:
            raise Conflict(
                clean(
                    f"the drain has ended, but {', '.join(sorted(self._unmoved))} could not move; the jobs "
                    f"return with `encamp volume move`, or `encamp node eligibility -enable {short(self._node_id)}`"
                )
            )
        moved = {alloc.id for alloc in after if alloc.stop_reason is StopReason.VOLUME}
        await_users(self._session, [alloc for alloc in before if alloc.id in moved])

    def _text(self, volume: DynamicVolume, began_ns: int, *, has_ended: bool) -> str:
        if volume.node_id != self._node_id:
            return f"moved to node {short(volume.node_id)}"
        if volume.step:
            return STEPS[volume.step]
        if has_ended:
            return "stays on the node"
        if error := _move_error(volume, began_ns):
            return f"the move failed, and is retried within five minutes: {error}"
        return ""


def _move_error(volume: DynamicVolume, since_ns: int) -> str:
    last = volume.operation
    return last.error if last and last.kind == MOVE and last.modify_time_ns >= since_ns else ""


def await_node(session: Session, volume_id: str, namespace: str, wanted: str = READY) -> DynamicVolume:
    """The volume when it has the wanted state, or has failed. Raises: NotFound when it is gone; DeadlineExceeded."""
    responses = session.watch(VOLUME_GET, 5, _WAIT_S, id=volume_id, namespace=namespace, allow_stale=False)
    with session.console.patience("the volume's node"):
        for response in responses:
            if response.volume.state in (READY, wanted) or response.volume.state_description:
                return response.volume
    raise DeadlineExceeded(
        f"the node has not finished yet; `encamp volume status {short(volume_id)}` shows the result"
    )


def await_deletion(session: Session, volume: DynamicVolume) -> str:
    """Why the volume is not deleted yet; "" when it is gone. Raises: DeadlineExceeded."""
    try:
        why = await_node(session, volume.id, session.namespace).state_description
    except NotFound:
        return ""
    return clean(f'volume "{volume.name}" is not deleted yet: {why}')


def node_label(session: Session, node_id: str) -> str:
    """The node's short id, with its name if the token may read nodes."""
    with suppress(EncampError):
        return f"{short(node_id)} ({clean(session.call(NODE_GET, id=node_id).node.name)})"
    return short(node_id)


def follow(session: Session, name: str, *, detach: bool, namespace: str = "") -> None:
    """Follow the operation that has just begun. Raises: Conflict, if it fails."""
    namespace = namespace or session.namespace
    initial = _await_change(session, namespace, name, 0)
    volume = initial.volume
    followed = volume.operation
    assert followed is not None
    what = f'{followed.kind} of volume "{volume.name}"'
    if detach:
        session.console.line(f"The {what} has begun; `encamp volume status {name}` shows its progress.")
        return
    if initial.companions:
        verb = {MOVE: "move", BACKUP: "are backed up"}.get(followed.kind, "are restored")
        session.console.progress([f"These volumes {verb} with it: {', '.join(initial.companions)}"])
    with Meter() as meter:
        try:
            latest = _show_steps(session, meter, namespace, initial, followed.id)
        except KeyboardInterrupt:
            session.console.note(f"\nThe {what} continues; `encamp volume cancel {name}` stops it.")
            raise
    operation = _final_record(followed, latest.volume.operation)
    if operation is None:
        raise Conflict(
            f"the result of the {what} is unknown, because other operations have followed it; see `encamp volume "
            f"status {name}`"
        )
    if operation.error:
        raise Conflict(f"the {what} failed, and its data is unchanged: {clean(operation.error)}")
    _report_success(session, initial, latest, operation)
    if followed.reverted_job:
        return  # the rollback follows its deployment
    has_fallen_back = followed.freezes and not operation.freezes
    if has_fallen_back or {Step.STOP, Step.PAUSED_BACKUP} & set(followed.steps):
        await_users(session, initial.allocations)
    elif followed.is_forced:
        await_lost_jobs(session, namespace, initial.bound_jobs)


def await_backup(session: Session, name: str, namespace: str) -> None:
    """Follow the backup that is under way to its end. It may lack the latest writes, so it replaces no new one."""
    current = _await_change(session, namespace, name, 0)
    operation = current.volume.operation
    if operation is None or operation.kind != BACKUP or not operation.steps:
        return
    which = "scheduled" if operation.is_scheduled else "earlier"
    session.console.progress([f'==> Waiting for the {which} backup of volume "{current.volume.name}"'])
    with Meter() as meter:
        _show_steps(session, meter, namespace, current, operation.id)


def _final_record(followed: VolumeOperation, newest: VolumeOperation | None) -> VolumeOperation | None:
    """The followed operation with its result, given the volume's newest one. None if it is no longer known."""
    if newest is None or newest.id == followed.id:
        return newest
    # another operation has begun, and may carry the result of the one before it
    if newest.previous is None:
        return None
    previous = replace(followed, **asdict(newest.previous))
    return previous if previous.id == followed.id else None


def _show_steps(
    session: Session, meter: Meter, namespace: str, initial: VolumeResponse, operation_id: str
) -> VolumeResponse:
    """Print the steps of an operation with their progress. Returns the volume after its end."""
    latest = initial
    shown_step = None
    while True:
        operation = latest.volume.operation
        step = latest.volume.step
        if operation is None or operation.id != operation_id or not step:
            return latest
        if step != shown_step:
            meter.clear()
            shown_step = step
            session.console.progress([f"==> {STEPS[step].capitalize()}"])
        meter.show(amount(latest), latest.done_bytes, latest.total_bytes)
        latest = _await_change(session, namespace, initial.volume.id, latest.index)


def _report_success(
    session: Session, initial: VolumeResponse, latest: VolumeResponse, operation: VolumeOperation
) -> None:
    """Print the result and the warnings of an operation, given the volume before and after it."""
    if lost(latest.repository) != lost(initial.repository):
        session.console.warn(lost(latest.repository))
    if operation.warning:
        session.console.warn(clean(operation.warning))
    node = node_label(session, latest.volume.node_id)
    session.console.progress(_result(latest, operation, node))
    vacant = vacant_ids(session, initial.companions, latest.volume.namespace)
    for name in initial.companions if operation.kind != MOVE else ():
        with suppress(EncampError):  # other nodes may have a volume of that name
            other = session.call(VOLUME_GET, id=name, namespace=latest.volume.namespace)
            own = other.volume.operation
            if own is not None and own.id == operation.id and other.volume.id not in vacant:
                session.console.progress(_result(other, own, node_label(session, other.volume.node_id))[:1])
    if operation.kind == BACKUP:
        _report_retention(session, initial, latest)
    elif initial.companions:
        session.console.progress(
            ["The other volumes leave superseded copies too; `encamp volume delete -superseded` clears all."]
        )
    if operation.kind == RESTORE and not operation.reverted_job:
        _warn_of_other_versions(session, latest, operation)


def _warn_of_other_versions(session: Session, latest: VolumeResponse, operation: VolumeOperation) -> None:
    """A restore leaves each job at its version, whose program may expect another form of the data."""
    listed = latest.repository.listed if latest.repository else []
    restored = next((snapshot for snapshot in listed if snapshot.id == operation.snapshot[:8]), None)
    if restored is None or not restored.releases:
        if operation.jobs:
            session.console.progress([f"The job keeps its version. {_AFTER_MIGRATION}"])
        return
    # only the newest snapshot of a release lists its images
    releases = (release for snapshot in listed for release in snapshot.releases)
    images = {(release.job_id, release.version): release.images for release in releases}
    for release in restored.releases:
        with suppress(NotFound, PermissionDenied):
            job = session.call(JOB_GET, id=release.job_id, namespace=latest.volume.namespace).job
            earlier = set(images[release.job_id, release.version])
            has_same_images = earlier and earlier <= set(Release.of(job).images)
            if release.is_of(job) and release.version != job.version and not has_same_images:
                session.console.warn(
                    clean(
                        f'the snapshot is of version {release.version} of job "{job.id}", which stays at version '
                        f"{job.version}. {_AFTER_MIGRATION}"
                    )
                )


def _report_retention(session: Session, initial: VolumeResponse, latest: VolumeResponse) -> None:
    """After a backup, print which old snapshots were removed, and warn of volumes that have shrunk."""
    if initial.repository and latest.repository and not lost(latest.repository):
        removed = [each for each in initial.repository.snapshots if each not in latest.repository.snapshots]
        is_list_complete = len(latest.repository.snapshots) < SNAPSHOTS_LISTED
        if removed and is_list_complete:
            session.console.progress([f"Removed the old snapshots {', '.join(removed)}."])
    names = {latest.volume.name, *initial.companions}
    for page in session.pages(REPOSITORY_LIST, namespace=latest.volume.namespace):
        for row in page.repositories:
            if row.shrunk and row.volume_name in names and _is_of_volume(session, row):
                session.console.warn(f'volume "{row.volume_name}": {row.shrinkage}')


def _is_of_volume(session: Session, row: BackupRepository) -> bool:
    """False for the repository of a deleted volume of the same name."""
    return any(each.id == row.volume_id for each in session.volumes(namespace=row.namespace))


def _result(latest: VolumeResponse, operation: VolumeOperation, node: str) -> list[str]:
    volume = latest.volume
    snapshots = latest.repository.snapshots if latest.repository else {}
    newest = max(snapshots, key=lambda snapshot_id: snapshots[snapshot_id], default="latest")
    snapshot = operation.snapshot[:8] or newest
    if operation.kind == BACKUP:
        return [f'Stored snapshot {snapshot} of volume "{volume.name}".']
    taken = f" of {iso(snapshots[snapshot])}" if snapshot in snapshots else ""
    done = "has moved to" if operation.kind == MOVE else f"is restored from snapshot {snapshot}{taken} on"
    lines = [f'Volume "{volume.name}" {done} node {node}, at {clean(volume.host_path)}.']
    if operation.is_forced:
        lines[0] += " What was written after that backup is lost."
    unfollowed = (job for job in operation.jobs if job != operation.reverted_job)
    lines += [f"`encamp job status {clean(job)}` shows the job starting there." for job in unfollowed]
    if latest.superseded:
        lines.append(f"The earlier data stays until `encamp volume delete {latest.superseded[-1]}`.")
    return lines


def _await_change(session: Session, namespace: str, name: str, index: int) -> VolumeResponse:
    """The volume once it has changed after `index`, or after half a second. Retries during an outage."""
    ask = partial(session.call, VOLUME_GET, id=name, namespace=namespace, allow_stale=False)
    return insist(partial(ask, min_query_index=index, max_query_time_ns=NS_PER_S // 2), _OUTAGE_S)
