"""Gives lost volumes the data that a move has left on another node, and says what is lost."""

from collections.abc import Iterable, Sequence
from typing import Any

from daemon.api.volume_data import VOLUME_RESTORE
from daemon.api.volumes import VolumeSummary
from daemon.cli.connection.session import Session
from daemon.cli.following.volume_follow import follow
from daemon.cli.following.volume_users import await_lost_jobs
from daemon.cli.terminal.text import clean, iso


def newer_copy(lost: VolumeSummary, summaries: Iterable[VolumeSummary]) -> VolumeSummary | None:
    """The newest copy within reach, if it is newer than the backup."""
    copies = [each for each in summaries if each.volume.is_copy_of(lost.volume) and not each.is_lost]
    newest = max(copies, key=lambda each: each.volume.moved_ns, default=None)
    return newest if newest is not None and newest.volume.moved_ns > lost.last_backup_ns else None


def take_copies(
    session: Session, fields: dict[str, Any], summaries: Sequence[VolumeSummary], *, detach: bool
) -> None:
    """`fields`: those of the request. `summaries`: of the volume's namespace, with copies. Raises: EncampError."""
    namespace = fields["namespace"]
    session.call(VOLUME_RESTORE, from_copies=True, **fields)
    current = {volume.id: volume for volume in session.volumes(namespace=namespace, allow_stale=False)}
    jobs: set[str] = set()
    moving = []
    for before in summaries:
        volume = current.get(before.volume.id)
        copy = newer_copy(before, summaries)
        if volume is None or copy is None or volume.node_id == before.volume.node_id:
            continue
        session.console.line(
            clean(
                f'Volume "{volume.name}" has its data of {iso(copy.volume.moved_ns)} again, which a move had left on '
                f"{copy.node_name}. What was written after that is lost."
            )
        )
        jobs.update(before.writers)
        if volume.step:
            moving.append(volume)
    if moving:
        follow(session, moving[0].id[:8], detach=detach, namespace=namespace)
    if not detach:
        await_lost_jobs(session, namespace, sorted(jobs))
