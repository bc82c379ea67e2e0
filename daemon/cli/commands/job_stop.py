"""`encamp job stop`."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

import click

from daemon.api.allocs import ALLOC_LIST
from daemon.api.jobs import JOB_DEREGISTER, JOB_GET
from daemon.cli import complete, resolve
from daemon.cli.following import follow
from daemon.cli.framework import command, eval_priority_option, option, verbose_option
from daemon.cli.session import Session
from daemon.cli.text import many
from daemon.cli.with_session import with_session
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.job import Job


@command("stop", example="encamp job stop web\nencamp job stop -purge -yes web")
@click.argument("job", shell_complete=complete.jobs)
@option("-purge", is_flag=True, help="Delete the job, with its versions and its history.")
@option("-detach", is_flag=True, help="Do not wait until the job has stopped.")
@option("-yes", is_flag=True, help="Do not ask for confirmation if JOB is only a prefix of the id.")
@option("-global", "everywhere", is_flag=True, help="Stop a multiregion job in all its regions.")
@option("-no-shutdown-delay", "no_delay", is_flag=True, help="Skip the job's shutdown_delay.")
@eval_priority_option
@verbose_option
@with_session
def stop(
    session: Session,
    job: str,
    purge: bool,
    detach: bool,
    yes: bool,
    everywhere: bool,
    no_delay: bool,
    priority: int | None,
    verbose: bool,
) -> int:
    """Stop a job, and wait until none of its allocations runs. With -purge, the servers then delete the job.

    Exits 1 when something still runs after the job's own delays and kill timeouts.
    """
    stub = resolve.job(session, job)
    if stub.id != job and not yes:
        _confirm(job, stub.id)
    at: dict[str, Any] = {"namespace": stub.namespace}
    stopped = session.call(JOB_GET, id=stub.id, **at).job
    _warn_of_volumes(session, stopped)
    wish = {**at, "id": stub.id, "no_shutdown_delay": no_delay, "eval_priority": priority or 0}
    wish["global_"] = everywhere and stopped.multiregion is not None
    # after a purge, there are no allocations to wait for; so without -detach, the purge comes last
    answer = session.call(JOB_DEREGISTER, purge=purge and detach, **wish)
    if detach:
        session.console.line(f"Evaluation ID: {answer.eval_id or '<none>'}")
        return 0
    follower = follow.Follower(session, stub.namespace, verbose=verbose)
    if answer.eval_id:
        verdict = follower.evaluation(answer.eval_id)
        if verdict.exit_code == 1:
            return follower.end(verdict).exit_code
    follower.allocs = session.call(ALLOC_LIST, job=stub.id, **at).allocations
    verdict = follower.stopping(stopped)
    unheard = [each for each in follower.allocs if _may_still_run(each)]
    if unheard:
        nodes = ", ".join(sorted({each.node_name or each.node_id[:8] for each in unheard}))
        count = many(len(unheard), "allocation")
        session.console.warn(
            f"{count} may still run: no heartbeat from {nodes}. The tasks stop when their node reconnects"
        )
    if purge and verdict.exit_code == 0:
        session.call(JOB_DEREGISTER, purge=True, **wish)
    elif purge:
        session.console.warn(
            f'job "{stub.id}" is not purged, because it still runs; try again when it has stopped, or kill its '
            "tasks with `-purge -detach -no-shutdown-delay`"
        )
    return verdict.exit_code


def _may_still_run(alloc: Allocation) -> bool:
    """Whether it was lost, and its node has not reported the end of its tasks since."""
    states = {each.state for each in alloc.task_states.values()}
    return alloc.client_status == ClientStatus.LOST and states != {TaskStateName.DEAD}


def _warn_of_volumes(session: Session, job: Job) -> None:
    for plugin_id in sorted({each for group in job.task_groups for each in group.csi_plugin_ids}):
        from daemon.api.csi import CSI_LIST

        with suppress(PermissionDenied):
            pages = session.pages(CSI_LIST, namespace="*", plugin_id=plugin_id)
            if used := [each.id for page in pages for each in page.volumes if each.attachments]:
                session.console.warn(
                    f'the job runs the CSI plugin "{plugin_id}", which has {many(len(used), "volume")} in use, such as '
                    f'"{used[0]}". Volumes can be neither mounted nor released until the plugin runs again'
                )


def _confirm(typed: str, found: str) -> None:
    if not sys.stdin.isatty():
        raise InvalidInput(f'"{typed}" is only a prefix of job "{found}": specify the full id, or -yes')
    if not click.confirm(f'Stop job "{found}"?', default=False):
        raise click.Abort
