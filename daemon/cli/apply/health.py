"""Waits until the jobs of a set are healthy."""

import shlex
import time
from collections.abc import Mapping, Sequence

from daemon.api.allocs import EVAL_GET
from daemon.api.deployments import JOB_LATEST_DEPLOYMENT
from daemon.api.jobs import JOB_GET
from daemon.cli.apply.jobs import DeclaredJob
from daemon.cli.apply.record import SUBMITTED, Entry
from daemon.cli.apply.resources import Key
from daemon.cli.connection.session import Session
from daemon.cli.following import rollout
from daemon.cli.following.follow import POLL_S
from daemon.cli.following.judge import why_bad
from daemon.cli.release.submission import follow_failure
from daemon.cli.terminal.text import clean, many, span
from daemon.model.enums import DeploymentStatus, JobHealth
from daemon.model.errors import NotFound, PermissionDenied
from daemon.model.monitoring.severity import SEVERITY_OF

#: the health of a batch job that was garbage-collected before any run saw it end, and of any other missing job.
_FORGOTTEN, _GONE = "over, with an unknown result", "gone"
_GOOD = {_FORGOTTEN, *(word for word in JobHealth if SEVERITY_OF[word].is_fine)} - {JobHealth.STOPPED}
_BAD = (JobHealth.FAILED, JobHealth.REVERTED, JobHealth.STOPPED, _GONE)


def unhealthy(health: Mapping[Key, str]) -> list[Key]:
    """The jobs that are not as they should be."""
    return [key for key, word in health.items() if word not in _GOOD]


def wait(
    session: Session, jobs: Sequence[DeclaredJob], entries: Mapping[Key, Entry], limit_s: float
) -> tuple[int, dict[Key, str]]:
    """The exit code, and the last health: 0 when all are healthy, 1 as soon as one has failed, 2 at the time limit."""
    until_s, console = time.monotonic() + limit_s, session.console
    said: dict[Key, str] = {each.key: JobHealth.HEALTHY for each in jobs if each.written_version is None}
    while True:
        health = current(session, jobs, entries)
        console.progress(
            clean(f"The {key} is {word}.") for key, word in health.items() if said.get(key) != word
        )
        said, open_ = health, unhealthy(health)
        if not open_:
            console.line(f"{many(len(jobs), 'job')} as declared, and healthy.")
            return 0, health
        failed = [key for key in open_ if _has_failed(session, key, health[key])]
        if failed or time.monotonic() > until_s:
            what = (
                f"{many(len(failed), 'job')} failed"
                if failed
                else f"{many(len(open_), 'job')} not healthy after {span(limit_s)}"
            )
            console.error(what, *_explanation(session, (failed or open_)[0]))
            for each in jobs:
                if each.key in failed and each.project is not None and each.written_version is not None:
                    follow_failure(session, each.job, each.written_version, verbose=False, timeout_s=limit_s)
            return 1 if failed else 2, health
        time.sleep(POLL_S / 2)


def _has_failed(session: Session, key: Key, health: str) -> bool:
    """A job whose deployment has failed may keep running, but it will not become healthy."""
    if health not in (JobHealth.UNHEALTHY, JobHealth.DEGRADED):
        return health in _BAD
    try:
        deployment = session.call(JOB_LATEST_DEPLOYMENT, id=key.name, **key.at(session)).deployment
        if deployment is None or deployment.status is not DeploymentStatus.FAILED or deployment.retried:
            return False
        return deployment.job_version == session.call(JOB_GET, id=key.name, **key.at(session)).job.version
    except NotFound, PermissionDenied:
        return False


def _explanation(session: Session, key: Key) -> list[str]:
    at, words = key.at(session), []
    try:
        version = session.call(JOB_GET, id=key.name, **at).job.version
        words = why_bad(session.allocations(job=key.name, **at), version, "")
    except NotFound:
        return [clean(f"The servers no longer have the {key}; a change of its file runs it again.")]
    except PermissionDenied:
        pass
    region = f" -region {key.region}" if key.region else ""
    return [
        *words,
        clean(f"`encamp job why{region} -namespace {key.namespace} {shlex.quote(key.name)}` explains one."),
    ]


def _is_pending(session: Session, key: Key, eval_id: str) -> bool:
    try:
        return session.call(EVAL_GET, id=eval_id, **key.at(session)).evaluation.status == "pending"
    except NotFound:
        return False


def current(session: Session, jobs: Sequence[DeclaredJob], entries: Mapping[Key, Entry]) -> dict[Key, str]:
    """The health of each job. The record has that of a batch job that was garbage-collected."""
    for each in jobs:
        # until its evaluation has ended, a job has the health of its previous version
        if each.eval_id and not _is_pending(session, each.key, each.eval_id):
            each.eval_id = ""
    places = {each.key._replace(name="") for each in jobs}
    listed = {
        # only its next launch can repair a periodic job, so a failed or stuck one does not fail the run
        place._replace(name=stub.id): JobHealth.IDLE
        if (stub.periodic or stub.parameterized_job) and stub.health in (JobHealth.FAILED, JobHealth.DEGRADED)
        else stub.health
        for place in places
        for stub in session.jobs(allow_stale=False, **place.at(session))
    }
    found: dict[Key, str] = {}
    for each in jobs:
        outcome = entries.get(each.key, Entry()).outcome if each.digest else _GONE
        found[each.key] = listed.get(each.key, _FORGOTTEN if outcome == SUBMITTED else outcome)
        is_written = each.written_version is not None
        if each.eval_id:
            found[each.key] = JobHealth.PENDING
        elif each.job.multiregion is not None and (each.key in listed or is_written or not each.digest):
            phases = {
                part.phase for part in rollout.parts(session, *each.job.key, each.job.multiregion.names)
            }
            if phases != {"successful"}:
                found[each.key] = JobHealth.FAILED if "failed" in phases else JobHealth.DEPLOYING
    return found
