"""The part of `job stop -purge -volumes` that concerns the volumes."""

import shlex
from collections.abc import Sequence

from daemon.api.consequences import purge_obstacle, purge_steps
from daemon.api.volumes import VOLUME_DELETE, VOLUME_PLAN_PURGE, JobVolume
from daemon.cli.connection.session import Session
from daemon.cli.following.volume_follow import await_deletion
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.storage.volume import DELETING


def confirm_deletion(session: Session, job_id: str, *, yes: bool) -> tuple[list[JobVolume], bool]:
    """List what will go, and ask. Returns those volumes, and whether the job exists. Raises: EncampError."""
    if session.settings.namespace == "*":
        raise InvalidInput("-volumes needs one namespace; select it with -namespace")
    plan = session.call(VOLUME_PLAN_PURGE, id=job_id)
    doomed = [row for row in plan.volumes if not row.why_kept]
    if not (plan.job_exists or doomed):
        raise NotFound(f'no job has the id "{job_id}", nor has it left volumes; -volumes takes no prefix')
    if obstacle := purge_obstacle(plan):
        raise Conflict(clean(obstacle))
    steps = purge_steps(job_id, plan)
    confirm_plan(session.console, "This", steps, yes=yes, dry_run=False)
    return doomed, plan.job_exists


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
        if failure := await_deletion(session, volume):
            failures.append(failure)
        else:
            session.console.line(clean(f'Deleted volume "{volume.name}".'))
    if failures:
        again = f"`encamp job stop -purge -volumes {shlex.quote(job_id)}` tries again"
        raise Conflict("\n".join(map(clean, [*failures, again])))
