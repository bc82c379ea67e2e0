"""The part of `job stop -purge -volumes` that concerns the volumes."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress

from daemon.api.volumes import VOLUME_DELETE, VOLUME_PLAN_PURGE, JobVolume
from daemon.cli.confirm import confirm_plan
from daemon.cli.following.volume_follow import await_node
from daemon.cli.session import Session
from daemon.cli.text import clean, short
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.volume import DELETING


def confirm_deletion(session: Session, job_id: str, *, yes: bool) -> tuple[list[JobVolume], bool]:
    """List what will go, and ask. Returns those volumes, and whether the job exists. Raises: EncampError."""
    if session.settings.namespace == "*":
        raise InvalidInput("-volumes needs one namespace; select it with -namespace")
    plan = session.call(VOLUME_PLAN_PURGE, id=job_id)
    doomed = [row for row in plan.volumes if not row.why_kept]
    if not (plan.job_exists or doomed):
        raise NotFound(f'no job has the id "{job_id}", nor has it left volumes; -volumes takes no prefix')
    for row in doomed:
        if row.obstacle:
            raise Conflict(
                clean(
                    f'nothing was changed, because the volume "{row.volume.name}" cannot be deleted: {row.obstacle}. '
                    f"Try again later, or see `encamp volume status {short(row.volume.id)}`"
                )
            )
    steps = _steps(job_id, plan.volumes, job_exists=plan.job_exists)
    confirm_plan(session.console, "This", steps, yes=yes, dry_run=False)
    return doomed, plan.job_exists


def _steps(job_id: str, rows: Sequence[JobVolume], *, job_exists: bool) -> Iterator[str]:
    if job_exists:
        yield f'stop the job "{job_id}", and delete it with its versions, logs and encrypted values'
    for row in sorted(rows, key=lambda row: bool(row.why_kept)):
        volume = row.volume
        what = f'an earlier copy of "{volume.copy_of}"' if volume.copy_of else f'the volume "{volume.name}"'
        if row.why_kept:
            yield f"keep {what} ({short(volume.id)}), because {row.why_kept}"
        elif volume.plugin_id:
            yield f"delete {what} on {row.node_name}, with its data"
        else:
            yield f"deregister {what}, and leave {volume.host_path} on {row.node_name}"
    if any(row.volume.backup for row in rows):
        yield "keep the snapshots in the backup target"


def delete(session: Session, job_id: str, doomed: Sequence[JobVolume]) -> None:
    """Delete the volumes of a job that has been purged, and wait for their nodes. Raises: Conflict."""
    failures = []
    deleting = []
    for volume in (row.volume for row in doomed):
        try:
            if volume.state != DELETING:
                session.call(VOLUME_DELETE, id=volume.id)
            deleting.append(volume)
        except NotFound:
            continue
        except Conflict as error:
            failures.append(error.message)
    for volume in deleting:
        # a successful deletion ends this wait with NotFound
        with suppress(NotFound):
            why = await_node(session, volume.id, session.namespace).state_description
            failures.append(f'volume "{volume.name}" is not deleted yet: {why}')
            continue
        session.console.line(clean(f'Deleted volume "{volume.name}".'))
    if failures:
        again = f"`encamp job stop -purge -volumes {shlex.quote(job_id)}` tries again"
        raise Conflict("\n".join(map(clean, [*failures, again])))
