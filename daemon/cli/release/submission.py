"""Submits a job, and follows it."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
lazy import shlex

from daemon.api.jobs import JOB_GET, JOB_REGISTER, JobRegisterResponse
from daemon.cli.connection.session import Session
from daemon.cli.following.judge import Outcome, Verdict, is_under_way
from daemon.cli.terminal.text import clean
from daemon.model.enums import JobStatus, JobType
from daemon.model.errors import DeadlineExceeded, EncampError, NotLeader, Unavailable
from daemon.model.job import Job, JobSource
lazy from daemon.api.allocs import ALLOC_LIST, EVAL_GET
lazy from daemon.api.deployments import JOB_DEPLOYMENTS
lazy from daemon.api.ingress import ROUTE_LIST, RouteStatus
lazy from daemon.cli.following import follow, rollout
lazy from daemon.cli.following.release import ReleaseFollower
lazy from daemon.cli.following.watch import Line
lazy from daemon.cli.ports import port_lines
lazy from daemon.cli.views.launches import next_launch

_ROUTES_S = 20.0
_REVERTED = "==> The release has failed, and the previous one is back. Fix it, and deploy again."

REGISTER_S = 30.0
#: the job has deadlines of its own; this limit only prevents a script from waiting for ever.
FOLLOW_S = 24 * 3600.0


def submit(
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
    is_brief: bool = False,
    follows_revert: bool = False,
) -> int:
    """Returns the exit code. `is_brief`: show one line for each service, unless something fails."""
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
        verdict = rollout.follow(session, job, answer.rollout_id, timeout_s)
    elif detach or not answer.eval_id:
        verdict = Verdict(Outcome.REGISTERED, f'Job "{job.id}" is registered')
        if not json_output:
            session.console.progress(["Job registration successful", *_next(session, job, answer)])
    else:
        with noting_interruption(session, job.id):
            follower = follower_for(session, job.namespace, verbose=verbose, is_brief=is_brief)
            verdict = follow_submission(follower, job, answer, wait, until == "healthy", timeout_s)
            if follows_revert and verdict.outcome is Outcome.FAILED:
                follow_failure(session, job, answer.version, verbose=verbose, timeout_s=timeout_s)
    is_running = not (detach or verdict.exit_code)
    routes = _routes(session, job, waits=not detach) if job.claims and not verdict.exit_code else []
    urls = [route.url for route in routes if not route.redirect_to]
    unusable = ", ".join(route.id for route in routes if route.needs_operator and is_running)
    if unusable:
        headline = f'Job "{job.id}" runs, but clients cannot use {unusable} yet; the warnings say what to do'
        verdict = Verdict(Outcome.BLOCKED, clean(headline))
    if json_output:
        session.console.json(_result(session, job, answer, verdict) | ({"URLs": urls} if urls else {}))
        return verdict.exit_code
    if is_brief and job.colocate and answer.version == 0 and is_running:
        session.console.progress(_node_lines(session, job))
    if any(group.networks for group in job.task_groups) and is_running:
        session.console.progress(port_lines(session, job, answer.index))
    session.console.progress([f"URL: {url}" for url in urls])
    if unusable:
        session.console.note(verdict.headline)
    return verdict.exit_code


@contextmanager
def noting_interruption(session: Session, job_id: str) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt, NotLeader, Unavailable, DeadlineExceeded:
        session.console.note(
            f'\nJob "{job_id}" stays submitted, and the servers go on with it; '
            f"`encamp job status {shlex.quote(job_id)}` shows it"
        )
        raise


def _node_lines(session: Session, job: Job) -> list[str]:
    allocs = session.call(ALLOC_LIST, job=job.id, namespace=job.namespace).allocations
    return [
        clean(f"Node: {name}") for name in sorted({alloc.node_name for alloc in allocs if not alloc.terminal})
    ]


def _routes(session: Session, job: Job, *, waits: bool) -> list[RouteStatus]:
    """`waits`: briefly for the ingress nodes and a certificate, and then warn of what does not work."""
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
    if waits:
        for route in routes:
            for problem in route.problems:
                session.console.warn(f"route {route.id}: {clean(problem)}")
            if route.status == "pending" and not route.problems:
                session.console.warn(f"route {route.id}: it is not ready yet; see `encamp route list`")
    return list(routes)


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


def follower_for(session: Session, namespace: str, *, verbose: bool, is_brief: bool) -> follow.Follower:
    if verbose or not is_brief:
        return follow.Follower(session, namespace, verbose=verbose)
    return ReleaseFollower(session, namespace)


def follow_submission(
    follower: follow.Follower,
    job: Job,
    answer: JobRegisterResponse,
    wait: bool,
    until_healthy: bool,
    timeout_s: float,
) -> Verdict:
    verdict = follower.evaluation(answer.eval_id, limit_s=min(timeout_s, follow.EVAL_LIMIT_S))
    is_waiting = wait and is_under_way(job, verdict)
    if verdict.outcome is Outcome.BLOCKED and not is_waiting:
        return follower.end(
            Verdict(
                Outcome.BLOCKED,
                f'Job "{job.id}" is submitted, but not all of it could be placed',
                (f"`encamp job why {shlex.quote(job.id)}` explains why.",),
            )
        )
    if verdict.outcome is not Outcome.PLACED and not is_waiting:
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


def follow_restored(follower: follow.Follower, job_id: str, answer: JobRegisterResponse) -> Verdict:
    """Follow an earlier version that was registered again: its evaluation, then the health of a service."""
    job = follower.fetch(JOB_GET, id=job_id).job
    has_health = job.type in (JobType.SERVICE, JobType.SYSTEM)
    if not (answer.eval_id or has_health):
        return follower.end(Verdict(Outcome.REGISTERED, f'Job "{job_id}" is at version {answer.version}'))
    if answer.eval_id:
        verdict = follower.evaluation(answer.eval_id)
        if verdict.exit_code or not has_health:
            return follower.end(verdict)
    return follower.health(job, answer.version, FOLLOW_S, since_index=answer.eval_create_index)


def follow_revert(
    session: Session, job: Job, failed_version: int, *, verbose: bool, timeout_s: float
) -> bool:
    """Whether the servers have reverted the release, and that has worked. A user who is not told would roll back."""
    follower = follower_for(session, job.namespace, verbose=verbose, is_brief=True)
    current = follower.fetch(JOB_GET, id=job.id).job
    deployments = follower.fetch(JOB_DEPLOYMENTS, id=job.id).deployments
    if not any(row.job_version == failed_version and row.has_reverted(current) for row in deployments):
        return False
    session.console.progress([f"==> Rolling back to version {current.reverts_to}"])
    verdict = follower.health(current, current.version, timeout_s, since_index=current.job_modify_index)
    return not verdict.exit_code


def follow_failure(
    session: Session, job: Job, failed_version: int, *, verbose: bool, timeout_s: float
) -> None:
    """Follow the revert of a failed release, if there is one, and say how it has ended."""
    if follow_revert(session, job, failed_version, verbose=verbose, timeout_s=timeout_s):
        session.console.progress([_REVERTED])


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
