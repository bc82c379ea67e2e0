"""Waits until the jobs of a set are healthy. One list has their health, and `Job.Outcome` the fate of a write."""

import shlex
import time
from collections.abc import Container, Mapping, Sequence

from daemon.api.outcomes import JOB_OUTCOME, JobOutcomeResponse, Verdict
from daemon.cli.apply.jobs import DeclaredJob
from daemon.cli.apply.record import SUBMITTED, Entry
from daemon.cli.apply.resources import Key
from daemon.cli.connection.session import Session
from daemon.cli.following import rollout
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.following.follow import POLL_S
from daemon.cli.release.submission import follow_failure
from daemon.cli.terminal.text import clean, many, span
from daemon.model.enums import JobHealth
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
            versions = {each.key: each.written_version for each in jobs}
            first = (failed or open_)[0]
            console.error(what, *map(clean, _explanation(session, first, versions[first])))
            for each in jobs:
                if each.key in failed and each.project is not None and each.written_version is not None:
                    _follow_revert(session, each.key, each.written_version, limit_s)
            return 1 if failed else 2, health
        time.sleep(POLL_S / 2)


def _ask(session: Session, key: Key, version: int | None = None) -> JobOutcomeResponse | None:
    """About a version, or the current one. None: it is gone, or the token may not read the job."""
    query = {"version": -1 if version is None else version, "skips_completion": True, "skips_routes": True}
    try:
        return session.call(JOB_OUTCOME, id=key.name, **query, **key.at(session))
    except NotFound, PermissionDenied:
        return None


def _has_failed(session: Session, key: Key, health: str) -> bool:
    """A job whose deployment has failed may keep running, but it will not become healthy."""
    if health not in (JobHealth.UNHEALTHY, JobHealth.DEGRADED):
        return health in _BAD
    answer = _ask(session, key)
    return answer is not None and answer.outcome.verdict is Verdict.FAILED


def _explanation(session: Session, key: Key, version: int | None) -> list[str]:
    try:
        answer = session.call(
            JOB_OUTCOME, id=key.name, version=-1 if version is None else version, **key.at(session)
        )
    except NotFound:
        return [f"The servers no longer have the {key}; a change of its file runs it again."]
    except PermissionDenied:
        answer = None
    words = []
    if answer is not None:
        words = list(answer.outcome.details) or [
            line for alloc in answer.outcome.ailing[:1] for line in alloc.lines
        ]
    region = f" -region {key.region}" if key.region else ""
    return [
        *words,
        f"`encamp job why{region} -namespace {key.namespace} {shlex.quote(key.name)}` explains one.",
    ]


def _follow_revert(session: Session, key: Key, version: int, limit_s: float) -> None:
    if (answer := _ask(session, key, version)) is not None:
        follower = ChangeFollower(session.within(key.namespace, key.region), key.namespace, is_brief=True)
        follow_failure(follower, key.name, version, answer, limit_s)


def current(session: Session, jobs: Sequence[DeclaredJob], entries: Mapping[Key, Entry]) -> dict[Key, str]:
    """The health of each job. The record has that of a batch job that was garbage-collected."""
    #: the words that do not count yet, because they may be about the previous version.
    premature: dict[Key, Container[str]] = {}
    for each in jobs:
        answer = _ask(session, each.key, each.written_version) if each.is_under_way else None
        each.is_under_way = answer is not None and answer.outcome.verdict is Verdict.UNDER_WAY
        if answer is not None and each.is_under_way:
            premature[each.key] = _GOOD if answer.outcome.groups else {*_GOOD, *_BAD}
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
        if found[each.key] in premature.get(each.key, ()):
            found[each.key] = JobHealth.PENDING
        elif each.job.multiregion is not None and (each.key in listed or is_written or not each.digest):
            phases = {
                part.phase for part in rollout.parts(session, *each.job.key, each.job.multiregion.names)
            }
            if phases != {"successful"}:
                found[each.key] = JobHealth.FAILED if "failed" in phases else JobHealth.DEPLOYING
    return found
