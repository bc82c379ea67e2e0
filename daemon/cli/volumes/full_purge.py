"""`job stop -purge -volumes`: shows the servers' plan, asks, and follows their work."""

import time

from daemon.api.consequences import purge_obstacle, purge_steps
from daemon.api.volumes import VOLUME_PLAN_PURGE, VOLUME_PURGE, VOLUME_PURGE_PROGRESS
from daemon.cli.connection.session import Session
from daemon.cli.terminal.confirm import confirm_plan
from daemon.cli.terminal.text import clean
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, DeadlineExceeded, InvalidInput, NotFound


def confirmed_plan(session: Session, job_id: str, *, yes: bool) -> str:
    """List what will go, and ask. Returns the plan's id. Raises: EncampError."""
    if session.settings.namespace == "*":
        raise InvalidInput("-volumes needs one namespace; select it with -namespace")
    plan = session.call(VOLUME_PLAN_PURGE, id=job_id)
    has_work = plan.job_exists or plan.values or any(not row.why_kept for row in plan.volumes)
    if not (has_work or plan.is_begun):
        raise NotFound(f'no job has the id "{job_id}", nor has it left any data; -volumes takes no prefix')
    if obstacle := purge_obstacle(plan):
        raise Conflict(clean(obstacle))
    if has_work or plan.volumes:
        confirm_plan(
            session.console, "This", purge_steps(job_id, plan), yes=yes or not has_work, dry_run=False
        )
    return plan.id


def purge(session: Session, job_id: str, plan_id: str, *, no_delay: bool, detach: bool) -> None:
    """Raises: Conflict, DeadlineExceeded."""
    session.call(VOLUME_PURGE, id=job_id, plan_id=plan_id, no_shutdown_delay=no_delay)
    if detach:
        return
    waits_for, since_s = "", time.monotonic()
    for progress in session.watch(VOLUME_PURGE_PROGRESS, 5, id=job_id):
        if not progress.waits_for:
            break
        if progress.waits_for != waits_for:
            waits_for, since_s = progress.waits_for, time.monotonic()
            session.console.progress([clean(f"Waiting for {waits_for}")])
        elif time.monotonic() - since_s > progress.patience_ns / NS_PER_S:
            raise DeadlineExceeded(
                clean(f"the servers are still waiting for {waits_for}, and then finish the purge")
            )
    if progress.failures:
        raise Conflict("\n".join(map(clean, progress.failures)))
    session.console.line(clean(f'Job "{job_id}" is deleted, with its values and volumes.'))
