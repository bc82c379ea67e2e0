"""`encamp job stop`."""

from contextlib import suppress
from typing import Any

import click

from daemon.api.allocs import ALLOC_LIST
from daemon.api.job_list import JobChildren, JobStub
from daemon.api.jobs import JOB_DEREGISTER, JOB_GET
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following import follow
from daemon.cli.framework import command, eval_priority_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import clean, many
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, TaskStateName
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
lazy from daemon.api.csi import CSI_LIST
lazy from daemon.cli.volumes import full_purge


@command(
    "stop",
    example="encamp job stop web\nencamp job stop -purge -yes web\nencamp job stop -purge -volumes shop",
)
@click.argument("job", shell_complete=complete.jobs)
@option(
    "-purge",
    is_flag=True,
    help="Delete the job, with its versions and its history. Its values and volumes stay.",
)
@option(
    "-volumes",
    is_flag=True,
    help="With -purge: also delete the job's encrypted values, and the volumes that it has created, after asking.",
)
@option("-plan", hidden=True, help="With -volumes: refuse unless the plan has this id.")
@option("-dry-run", is_flag=True, help="With -volumes: only show what would be deleted.")
@option(
    "-launches",
    is_flag=True,
    help="Also stop the job's running and queued launches; with -purge, delete all.",
)
@option("-detach", is_flag=True, help="Do not wait until the job has stopped.")
@option(
    "-yes",
    is_flag=True,
    help="Do not ask for confirmation of -volumes, or if JOB is only a prefix of the id.",
)
@option("-global", "everywhere", is_flag=True, help="Stop a multiregion job in all its regions.")
@option("-no-shutdown-delay", "no_delay", is_flag=True, help="Skip the job's shutdown_delay.")
@eval_priority_option
@verbose_option
@with_session
def stop(session: Session, /, job: str, volumes: bool, dry_run: bool, plan: str | None, **wishes: Any) -> int:
    """Stop a job, and wait until none of its allocations runs. With -purge, the servers then delete the job.

    Exits 1 when something still runs after the job's own delays and kill timeouts.
    """
    session, job = resolve.in_namespace(session, job)
    if dry_run and not volumes:
        raise InvalidInput("-dry-run needs -purge and -volumes")
    if not volumes:
        return _stop(session, job, **wishes)
    if not wishes["purge"] or wishes["everywhere"]:
        raise InvalidInput("-volumes needs -purge, and cannot be combined with -global")
    plan_id = full_purge.confirmed_plan(session, job, yes=wishes["yes"] or dry_run)
    if not dry_run:
        full_purge.purge(session, job, plan or plan_id, no_delay=wishes["no_delay"], detach=wishes["detach"])
    return 0


def _stop(
    session: Session,
    job: str,
    purge: bool,
    launches: bool,
    detach: bool,
    yes: bool,
    everywhere: bool,
    no_delay: bool,
    priority: int | None,
    verbose: bool,
) -> int:
    common: dict[str, Any] = {"no_shutdown_delay": no_delay, "eval_priority": priority or 0}
    stub = _find(session, job, purge=purge, launches=launches, common=common)
    if stub is None:
        return 0
    if stub.id != job and not yes:
        refusal = f'"{job}" is only a prefix of job "{stub.id}": specify the full id, or -yes'
        confirm(f'Stop job "{stub.id}"?', refusal, to_stderr=False)
    at: dict[str, Any] = {"namespace": stub.namespace}
    found = session.call(JOB_GET, id=stub.id, **at)
    _warn_of_volumes(session, found.job)
    common |= at
    wish = {**common, "id": stub.id, "global_": everywhere and found.job.multiregion is not None}
    if launches and wish["global_"]:
        raise InvalidInput(
            "-launches works in one region; run the command with each -region instead of -global"
        )
    # a purge forgets the allocations, so the lost ones are named first
    if not detach:
        _warn_of_lost(session, found.job)
    answer = session.call(JOB_DEREGISTER, purge=purge, **wish)
    started = _stop_launches(session, stub.id, common) if launches else []
    # the servers have stopped the job's runs with it
    started += [
        run.job_id for run in found.runs if run.status != JobStatus.DEAD and run.job_id not in started
    ]
    if not launches and found.children:
        _warn_of_launches(session, found.children, purge=purge)
    if detach:
        if purge and launches:
            _purge_launches(session, stub.id, common)
        session.console.line(f"Evaluation ID: {answer.eval_id or '<none>'}")
        return 0
    codes = []
    for launch_id in started:
        # a one-off run is removed as soon as it has ended
        with suppress(NotFound):
            codes.append(_wait(session, session.call(JOB_GET, id=launch_id, **at).job, "", verbose))
    code = max([*codes, _wait(session, found.job, answer.eval_id, verbose)])
    if purge and code == 0:
        if launches:
            _purge_launches(session, stub.id, common)
        # the servers need no second request, but it returns only when the job is gone
        session.call(JOB_DEREGISTER, purge=True, **wish)
    elif purge:
        session.console.warn(
            f'the servers purge job "{stub.id}" when it has stopped; to kill its tasks, repeat this command with '
            "-no-shutdown-delay"
        )
    return code


def _find(
    session: Session, typed: str, *, purge: bool, launches: bool, common: dict[str, Any]
) -> JobStub | None:
    """None: it was the full id of a job that is gone, and its remains were removed. That comes before a prefix."""
    try:
        stub = resolve.job(session, typed)
    except NotFound, InvalidInput:
        if _remove_remains(session, typed, purge=purge, launches=launches, common=common):
            return None
        raise
    if stub.id != typed and _remove_remains(session, typed, purge=purge, launches=launches, common=common):
        return None
    return stub


def _remove_remains(
    session: Session, job_id: str, *, purge: bool, launches: bool, common: dict[str, Any]
) -> bool:
    """A purged job leaves its launches, and a collected one its logs. False: there is nothing of such a job."""
    if session.settings.namespace == "*":
        return False
    common = common | {"namespace": session.namespace}
    left = session.jobs(parent=job_id, namespace=session.namespace) if launches else []
    if left:
        _stop_launches(session, job_id, common)
        if purge:
            _purge_launches(session, job_id, common)
        outcome = "being purged" if purge else "stopping"
        session.console.line(clean(f'The job "{job_id}" is gone; its launches are {outcome}.'))
    if purge and session.call(JOB_DEREGISTER, id=job_id, purge=True, **common).job_modify_index:
        session.console.line(
            clean(
                f'The job "{job_id}" was garbage collected or never deployed; what was left of it is purged.'
            )
        )
        return True
    return bool(left)


def _warn_of_launches(session: Session, launches: JobChildren, *, purge: bool) -> None:
    if launches.running or launches.pending:
        session.console.warn(
            f"the job's launches continue ({launches.running} running, {launches.pending} pending); to stop them, "
            "repeat this command with -launches"
        )
    elif purge and launches.dead:
        session.console.warn(
            "the job's launches keep their logs until they are garbage collected; to delete them now, repeat this "
            "command with -launches"
        )


def _purge_launches(session: Session, parent: str, common: dict[str, Any]) -> None:
    for launch in session.jobs(parent=parent, namespace=common["namespace"]):
        if launch.periodic:
            _purge_launches(session, launch.id, common)
        session.call(JOB_DEREGISTER, id=launch.id, purge=True, **common)


def _stop_launches(session: Session, parent: str, common: dict[str, Any]) -> list[str]:
    """Returns the ids of the launches that have not ended yet."""
    found = session.jobs(parent=parent, namespace=common["namespace"])
    started = []
    live = [each for each in found if each.status != JobStatus.DEAD]
    # from the end of the queue, so that no stop lets another launch start
    for each in sorted(
        live, key=lambda each: (each.status == JobStatus.RUNNING, each.priority, -each.create_index)
    ):
        with suppress(NotFound):
            session.call(JOB_DEREGISTER, id=each.id, **common)
    for each in found:
        if each.periodic:
            started += _stop_launches(session, each.id, common)
    return started + [
        launch.id
        for launch in session.jobs(parent=parent, namespace=common["namespace"])
        if any(group.running or group.starting for group in launch.job_summary.values())
    ]


def _wait(session: Session, job: Job, eval_id: str, verbose: bool) -> int:
    """Follow a job until it has stopped. Returns the exit code."""
    follower = follow.Follower(session, job.namespace, verbose=verbose)
    if eval_id and follow.exit_code(outcome := follower.evaluation(eval_id)) == 1:
        return follow.exit_code(follower.end(outcome))
    return follow.exit_code(follower.stopping(job))


def _warn_of_lost(session: Session, job: Job) -> None:
    allocs = session.call(ALLOC_LIST, job=job.id, namespace=job.namespace).allocations
    if unheard := [each for each in allocs if _may_still_run(each)]:
        nodes = ", ".join(sorted({each.node_name or each.node_id[:8] for each in unheard}))
        session.console.warn(
            f"{many(len(unheard), 'lost allocation')} may still run on {nodes}, unless the node has reconnected"
        )


def _may_still_run(alloc: Allocation) -> bool:
    """Whether it was lost, and its node has not reported the end of its tasks since."""
    states = {each.state for each in alloc.task_states.values()}
    return alloc.client_status == ClientStatus.LOST and states != {TaskStateName.DEAD}


def _warn_of_volumes(session: Session, job: Job) -> None:
    for plugin_id in sorted({each for group in job.task_groups for each in group.csi_plugin_ids}):
        with suppress(PermissionDenied):
            pages = session.pages(CSI_LIST, namespace="*", plugin_id=plugin_id)
            if used := [each.id for page in pages for each in page.volumes if each.attachments]:
                session.console.warn(
                    f'the job runs the CSI plugin "{plugin_id}", which has {many(len(used), "volume")} in use, such as '
                    f'"{used[0]}". Volumes can be neither mounted nor released until the plugin runs again'
                )
