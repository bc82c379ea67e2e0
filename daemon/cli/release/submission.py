"""Submits a job, and follows it."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
lazy import shlex

from daemon.api.jobs import JOB_GET, JOB_REGISTER, JobRegisterResponse
from daemon.api.outcomes import JobOutcomeResponse, Outcome, Verdict
from daemon.cli.connection.session import Session
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.following.follow import exit_code
from daemon.cli.terminal.text import clean
from daemon.model.enums import JobType
from daemon.model.errors import DeadlineExceeded, EncampError, NotLeader, Unavailable
from daemon.model.job import Job, JobSource
lazy from daemon.api.allocs import ALLOC_LIST, EVAL_GET
lazy from daemon.api.ingress import ROUTE_LIST
lazy from daemon.cli.following import rollout
lazy from daemon.cli.ports import port_lines
lazy from daemon.cli.views.launches import next_launch

_REVERTED = "==> The release has failed, and the previous one is back. Fix it, and deploy again."
#: `Outcome` of -json-output has fewer words than the servers have verdicts.
_JSON_OUTCOMES = {Verdict.SUPERSEDED: Verdict.FAILED, Verdict.UNREACHABLE: Verdict.BLOCKED}

REGISTER_S = 30.0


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
    follower = ChangeFollower(session, job.namespace, verbose=verbose, is_brief=is_brief)
    if answer.rollout_id and not detach:
        outcome = rollout.follow(session, job, answer.rollout_id, timeout_s)
        if job.claims and outcome.is_good:
            outcome = follower.change(job.id, limit_s=timeout_s).outcome
    elif detach or not answer.eval_id:
        outcome = Outcome(verdict=Verdict.REGISTERED, headline=f'Job "{job.id}" is registered')
        if not json_output:
            session.console.progress(["Job registration successful", *_next(session, job, answer)])
    else:
        with noting_interruption(session, job.id):
            result = follow_version(
                follower,
                job.id,
                answer,
                limit_s=timeout_s,
                passes=(Verdict.PROMOTABLE,) if until == "healthy" else (),
                goal="complete" if job.type in (JobType.BATCH, JobType.SYSBATCH) else "healthy",
                skips_completion=not wait,
            )
            if follows_revert:
                follow_failure(follower, job.id, answer.version, result, timeout_s)
        outcome = result.outcome
        if outcome.verdict is Verdict.PLACED:
            session.console.progress(["    Use -wait to wait until it is complete."])
    is_accepted = outcome.is_good or outcome.verdict is Verdict.UNREACHABLE
    is_running = is_accepted and not detach
    urls = _urls(session, job) if job.claims and is_accepted else []
    if json_output:
        session.console.json(_result(session, job, answer, outcome) | ({"URLs": urls} if urls else {}))
        return exit_code(outcome)
    with session.reading():
        if is_brief and job.colocate and answer.version == 0 and is_running:
            session.console.progress(_node_lines(session, job))
        if any(group.networks for group in job.task_groups) and is_running:
            session.console.progress(port_lines(session, job, answer.index))
    session.console.progress([f"URL: {url}" for url in urls])
    return exit_code(outcome)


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


def _urls(session: Session, job: Job) -> list[str]:
    try:
        routes = session.call(ROUTE_LIST, job=job.id, namespace=job.namespace).routes
    except EncampError as error:
        session.console.warn(f"the job's routes cannot be read: {error}")
        return []
    return [route.url for route in routes if not route.redirect_to]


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


def follow_version(
    follower: ChangeFollower, job_id: str, answer: JobRegisterResponse, **options: Any
) -> JobOutcomeResponse:
    """Follow what a write has registered. `options`: as for `ChangeFollower.change`."""
    return follower.change(
        job_id,
        eval_id=answer.eval_id,
        version=answer.version,
        since_index=answer.eval_create_index,
        **options,
    )


def follow_failure(
    follower: ChangeFollower, job_id: str, version: int, result: JobOutcomeResponse, limit_s: float
) -> None:
    """Follow the revert of a failed release, if there is one, and say how it has ended."""
    result = follower.revert(job_id, version, result, limit_s)
    if result.revert is not None and result.revert.is_good:
        follower.session.console.progress([_REVERTED])
    if result.values is not None and result.values.undone:
        follower.session.console.progress([clean(f"==> {result.values.text}")])
    if result.data_warning:
        follower.session.console.progress([clean(f"==> {result.data_warning}")])


def _result(session: Session, job: Job, answer: JobRegisterResponse, outcome: Outcome) -> dict[str, Any]:
    at: dict[str, Any] = {"namespace": job.namespace}
    result: dict[str, Any] = {
        "JobID": job.id,
        "Namespace": job.namespace,
        "EvalID": answer.eval_id,
        "JobModifyIndex": answer.job_modify_index,
        "Version": answer.version,
        "Outcome": _JSON_OUTCOMES.get(outcome.verdict, outcome.verdict).value,
        "ExitCode": exit_code(outcome),
        "Message": outcome.headline,
        "Details": outcome.details,
        "Warnings": answer.warnings,
        "FailedTGAllocs": {},
        "Allocations": [],
    }
    if answer.eval_id and outcome.verdict is not Verdict.REGISTERED:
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
