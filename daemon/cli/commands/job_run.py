"""`encamp job run`: submits a job file, then follows the job until it is healthy, placed or complete."""

from __future__ import annotations

import os
import shlex
import time
from typing import TYPE_CHECKING, Any

import click
from msgspec.structs import replace

from daemon.api.allocs import ALLOC_LIST, EVAL_GET
from daemon.api.jobs import JOB_GET, JOB_REGISTER, JobRegisterResponse
from daemon.cli import connect, job_file
from daemon.cli.console import Console
from daemon.cli.durations import DURATION
from daemon.cli.following import follow
from daemon.cli.following.judge import Outcome, Verdict
from daemon.cli.following.watch import Line
from daemon.cli.framework import command, eval_priority_option, option, settings_of, verbose_option
from daemon.cli.session import Session
from daemon.cli.text import clean
from daemon.cli.views.launches import next_launch
from daemon.model.enums import JobStatus, JobType
from daemon.model.errors import DeadlineExceeded, EncampError, InvalidInput, NotLeader, Unavailable
from daemon.model.job import Job, JobSource

if TYPE_CHECKING:
    from daemon.compose.storage import Needs
_ROUTES_S = 20.0

REGISTER_S = 30.0
#: the job has deadlines of its own; this limit only prevents a script from waiting for ever.
FOLLOW_S = 24 * 3600.0


@command(
    "run",
    example="encamp job run -var image=web:2 web.hcl\nencamp job run -wait batch.hcl",
)
@job_file.file_options
@option(
    "-check-index",
    type=click.IntRange(min=0),
    default=None,
    metavar="N",
    help="Submit only if the job's modify index is N. 0: only if the job is new.",
)
@option("-detach", is_flag=True, help="Do not follow the job.")
@option("-wait", is_flag=True, help="Batch jobs: wait until the job is complete, not only placed.")
@option(
    "-until",
    type=click.Choice(["promotable", "healthy"]),
    default="promotable",
    help="With canaries: follow until they can be promoted, or until all allocations are healthy. Default: promotable.",
)
@option(
    "-timeout",
    "timeout_s",
    type=DURATION,
    default=FOLLOW_S,
    metavar="TIME",
    help="Maximum time to follow the job, for example 5m. Default: 24h.",
)
@eval_priority_option
@option("-preserve-counts", is_flag=True, help="Keep the current counts of the groups.")
@option(
    "-adopt", is_flag=True, help="Compose: take over the project and a copy of its data from Docker Compose."
)
@option("-build", is_flag=True, help="Compose: build images even if your engine has them.")
@job_file.discard_option
@option(
    "-prefer",
    type=click.Choice(["folder", "service"]),
    help="Compose: whose version to use of a mounted file that both have changed.",
)
@option("-yes", is_flag=True, help="With -adopt: do not ask for confirmation.")
@option("-output", is_flag=True, help="Print the job as JSON, and do not submit it.")
@option("-json-output", is_flag=True, help="Print the result as JSON. Progress goes to stderr.")
@verbose_option
@click.pass_context
def run(
    ctx: click.Context,
    /,
    file: str,
    output: bool,
    adopt: bool,
    build: bool,
    yes: bool,
    prefer: str | None,
    **wishes: Any,
) -> int:
    """Submit a job file or a Compose file, and follow the job until it has reached the requested state.

    A service or system job has reached it when all allocations are healthy, that is, when their tasks have run for
    min_healthy_time, or when canaries wait for promotion. A deployment that fails or is reverted counts as a failure. A
    batch job has reached it when everything is placed, or, with -wait, when the job is complete. FILE may be `-` for
    stdin.

    Exits 0 only when the job has reached that state. Exits 2 when something could not be placed: the job stays
    submitted, and the rest is placed when capacity becomes available. Exits 1 on any other failure, and 130 after
    Ctrl-C, which leaves the job submitted.
    """
    settings = settings_of(ctx)
    settings.merge_environment(os.environ)
    console = Console(settings.color)
    console.progress_to_stderr = bool(wishes["json_output"])
    given = {name: wishes.pop(name) for name in job_file.OPTIONS}
    if adopt and (wishes["detach"] or output):
        raise InvalidInput("-adopt must see the job become healthy; leave out -detach and -output")
    given |= {"adopts": adopt, "discards": wishes.pop("discards")}
    job, source, needs = job_file.load(console, settings, file=file, is_offline=output, **given)
    if build and not (needs and needs.builds):
        console.warn("-build has no effect: the file has no image to build")
    if prefer and (needs is None or adopt):
        console.warn("-prefer has no effect: it is for updates of a Compose project")
    if output:
        console.json({"Job": job})
        return 0
    with connect.session(settings, console) as session:
        if adopt and needs is not None:
            from daemon.cli.compose.adoption import Adoption

            adoption = Adoption(session, job, needs)
            adoption.confirm(yes=yes)
            return adoption.run(source, lambda each: _submit(session, each, source, **wishes), build=build)
        if needs is not None:
            from daemon.cli.compose.updates import require_admission

            require_admission(session, job, wishes["check_index"])
            job, source = _prepare_project(session, job, source, needs, build=build, prefer=prefer or "")
        return _submit(session, job, source, **wishes)


def _prepare_project(
    session: Session, job: Job, source: JobSource, needs: Needs, *, build: bool, prefer: str
) -> tuple[Job, JobSource]:
    """Provide what a Compose project needs besides its job. Returns what to submit."""
    from daemon.cli.apply.resources import needed
    from daemon.cli.compose import local_engine, mount_data, updates

    local_engine.require_settings(session, job, needs)
    local_engine.require_not_in_compose(session, job, needs)
    local_engine.warn_of_docker_volumes(session, needs)
    mount_data.check_edits(session, job, needs, prefer)
    built = local_engine.provide_images(session, job, needs, always=build)
    marked = updates.pull_first(session, job, built=built)
    if marked != job and needs.successor is not None:
        successor, source, needs = needs.successor
        marked = updates.with_revisions(replace(job, task_groups=successor.task_groups), marked)
    for each in needed(marked, needs):
        if each.compare(session).action:
            each.write(session)
            if each.key.kind == "variable" and needs.deployed:
                session.console.note(f"The {each.key} has changed, so its services restart shortly.")
    return marked, source


def _submit(
    session: Session,
    job: Job,
    source: JobSource,
    *,
    check_index: int | None,
    detach: bool,
    wait: bool,
    until: str,
    timeout_s: float,
    priority: int | None,
    preserve_counts: bool,
    json_output: bool,
    verbose: bool,
) -> int:
    answer = session.call(
        JOB_REGISTER,
        job=job,
        submission=source,
        enforce_index=check_index is not None,
        job_modify_index=check_index or 0,
        eval_priority=priority or 0,
        preserve_counts=preserve_counts,
        namespace=job.namespace,
        timeout_s=REGISTER_S,
    )
    for warning in answer.warnings:
        session.console.warn(warning)
    if answer.rollout_id and not detach:
        from daemon.cli.following import rollout

        verdict = rollout.follow(session, job, answer.rollout_id, timeout_s)
    elif detach or not answer.eval_id:
        verdict = Verdict(Outcome.REGISTERED, f'Job "{job.id}" is registered')
        if not json_output:
            session.console.progress(["Job registration successful", *_next(session, job, answer)])
    else:
        try:
            verdict = _follow(session, job, answer, wait, until == "healthy", timeout_s, verbose)
        except (KeyboardInterrupt, NotLeader, Unavailable, DeadlineExceeded):
            session.console.note(
                f'\nJob "{job.id}" stays submitted; `encamp job status {shlex.quote(job.id)}` shows it'
            )
            raise
    urls = _urls(session, job, waits=not detach) if job.claims and not verdict.exit_code else []
    if json_output:
        session.console.json(_result(session, job, answer, verdict) | ({"URLs": urls} if urls else {}))
    else:
        if not (detach or verdict.exit_code) and any(group.has_own_network for group in job.task_groups):
            from daemon.cli.ports import port_lines

            session.console.progress(port_lines(session, job, answer.index))
        session.console.progress([f"URL: {each}" for each in urls])
    return verdict.exit_code


def _urls(session: Session, job: Job, *, waits: bool) -> list[str]:
    """`waits`: briefly for the ingress nodes and a certificate, and then warn of what does not work."""
    from daemon.api.ingress import ROUTE_LIST

    deadline_s = time.monotonic() + (_ROUTES_S if waits else 0)
    while True:
        try:
            routes = session.call(ROUTE_LIST, job=job.id, namespace=job.namespace).routes
        except EncampError as error:
            session.console.warn(f"the job's routes cannot be read: {error}")
            return []
        if time.monotonic() >= deadline_s or all(each.status != "pending" for each in routes):
            break
        time.sleep(0.2)
    for each in routes if waits else ():
        for problem in each.problems or ["it is not ready yet; see `encamp route list`"] * (
            each.status == "pending"
        ):
            session.console.warn(f"route {each.id}: {clean(problem)}")
    return [each.url for each in routes if not each.redirect_to]


def _next(session: Session, job: Job, answer: JobRegisterResponse) -> list[str]:
    """The evaluation's id; for a periodic or parameterized job, how or when it is launched."""
    if answer.eval_id:
        return [f"Evaluation ID: {answer.eval_id}"]
    if answer.rollout_id:
        return [f"`encamp job status {shlex.quote(job.id)}` shows its progress in each region"]
    if job.parameterized_job is not None:
        return [f"`encamp job dispatch {shlex.quote(job.id)}` launches it"]
    found = session.call(JOB_GET, id=job.id, namespace=job.namespace).next_launch_ns
    return [f"Next launch: {next_launch(found, time.time_ns())}"]


def _follow(
    session: Session,
    job: Job,
    answer: JobRegisterResponse,
    wait: bool,
    until_healthy: bool,
    timeout_s: float,
    verbose: bool,
) -> Verdict:
    follower = follow.Follower(session, job.namespace, verbose=verbose)
    verdict = follower.evaluation(answer.eval_id, limit_s=min(timeout_s, follow.EVAL_LIMIT_S))
    if verdict.outcome is Outcome.BLOCKED:
        return follower.end(
            Verdict(
                Outcome.BLOCKED,
                f'Job "{job.id}" is submitted, but not all of it could be placed',
                (f"`encamp job why {shlex.quote(job.id)}` explains why.",),
            )
        )
    if verdict.outcome is not Outcome.PLACED:
        return verdict if verdict.outcome is Outcome.TIMED_OUT else follower.end(verdict)
    # The job as the servers store it, which includes defaults for blocks that are missing in the file.
    job = follower.fetch(JOB_GET, id=job.id).job
    is_over = job.type in (JobType.BATCH, JobType.SYSBATCH) and job.status == JobStatus.DEAD
    if is_over and not follower.allocs and any(group.count for group in job.task_groups):
        again = f"`encamp job stop {shlex.quote(job.id)}` followed by this command runs it again."
        head = f"Nothing was run: version {answer.version} has run before, and nothing in it has changed."
        follower.say([Line(head, info=True), Line(f"    {again}", bare=True)])
        return follower.completion(job, answer.version, timeout_s)
    if job.type in (JobType.SERVICE, JobType.SYSTEM):
        since = answer.eval_create_index
        return follower.health(job, answer.version, timeout_s, since_index=since, until_healthy=until_healthy)
    if wait:
        return follower.completion(job, answer.version, timeout_s)
    return follower.end(
        Verdict(Outcome.PLACED, f'Job "{job.id}" is placed; use -wait to wait until it is complete')
    )


def _result(session: Session, job: Job, answer: JobRegisterResponse, verdict: Verdict) -> dict[str, Any]:
    at: dict[str, Any] = {"namespace": job.namespace}
    result: dict[str, Any] = {
        "JobID": job.id,
        "Namespace": job.namespace,
        "EvalID": answer.eval_id,
        "JobModifyIndex": answer.job_modify_index,
        "Version": answer.version,
        "Outcome": verdict.outcome.value,
        "ExitCode": verdict.exit_code,
        "Message": verdict.headline,
        "Details": verdict.lines,
        "Warnings": answer.warnings,
        "FailedTGAllocs": {},
        "Allocations": [],
    }
    if answer.eval_id and verdict.outcome is not Outcome.REGISTERED:
        result["FailedTGAllocs"] = session.call(EVAL_GET, id=answer.eval_id, **at).evaluation.failed_tg_allocs
        allocs = session.call(ALLOC_LIST, job=job.id, **at).allocations
        result["Allocations"] = [
            {
                "ID": each.id,
                "TaskGroup": each.task_group,
                "NodeID": each.node_id,
                "ClientStatus": each.client_status,
            }
            for each in allocs
            if each.job_version == answer.version
        ]
    return result
