"""Waits until the jobs of a set are healthy."""

from __future__ import annotations

import time
from collections.abc import Sequence

from daemon.api.allocs import EVAL_GET
from daemon.api.job_list import JOB_LIST
from daemon.cli.apply.resources import DeclaredJob, Key
from daemon.cli.following import rollout
from daemon.cli.following.follow import POLL_S
from daemon.cli.session import Session
from daemon.cli.text import clean, many, span
from daemon.model.enums import JobHealth
from daemon.model.errors import NotFound

_GOOD = (JobHealth.HEALTHY, JobHealth.COMPLETE, JobHealth.IDLE, JobHealth.ACTIVE)
_BAD = (JobHealth.FAILED, JobHealth.REVERTED, JobHealth.STOPPED)


def wait(session: Session, jobs: Sequence[DeclaredJob], limit_s: float) -> int:
    """Returns the exit code: 0 when all are healthy, 1 as soon as one has failed, 2 at the time limit."""
    until_s, console = time.monotonic() + limit_s, session.console
    # until its evaluation has ended, a job has the health of its previous version
    evaluating = {each.key: each.answer.eval_id for each in jobs if each.answer and each.answer.eval_id}
    said: dict[Key, str] = {each.key: JobHealth.HEALTHY for each in jobs if each.answer is None}
    while True:
        evaluating = {key: id_ for key, id_ in evaluating.items() if _is_pending(session, key, id_)}
        health = _health(session, jobs) | dict.fromkeys(evaluating, JobHealth.PENDING)
        console.progress(
            clean(f"The {key} is {word}.") for key, word in health.items() if said.get(key) != word
        )
        said, open_ = health, [key for key, word in health.items() if word not in _GOOD]
        if not open_:
            console.line(f"{many(len(jobs), 'job')} as declared, and healthy.")
            return 0
        failed = [key for key in open_ if health[key] in _BAD]
        if failed or time.monotonic() > until_s:
            key = (failed or open_)[0]
            what = (
                f"{many(len(failed), 'job')} failed"
                if failed
                else f"{many(len(open_), 'job')} not healthy after {span(limit_s)}"
            )
            console.error(
                what, clean(f"`encamp job why -namespace {key.namespace} {key.name}` explains one.")
            )
            return 1 if failed else 2
        time.sleep(POLL_S / 2)


def _is_pending(session: Session, key: Key, eval_id: str) -> bool:
    try:
        return session.call(EVAL_GET, id=eval_id, **key.at(session)).evaluation.status == "pending"
    except NotFound:
        return False


def _health(session: Session, jobs: Sequence[DeclaredJob]) -> dict[Key, str]:
    """A job that does not exist is a batch job that has been garbage-collected."""
    places = {each.key._replace(name="") for each in jobs}
    listed = {
        place._replace(name=stub.id): stub.health
        for place in places
        for page in session.pages(JOB_LIST, allow_stale=False, **place.at(session))
        for stub in page.jobs
    }
    found = {each.key: listed.get(each.key, JobHealth.COMPLETE) for each in jobs}
    for each in jobs:
        if each.job.multiregion is not None:
            phases = {
                part.phase for part in rollout.parts(session, *each.job.key, each.job.multiregion.names)
            }
            if phases != {"successful"}:
                found[each.key] = JobHealth.FAILED if "failed" in phases else JobHealth.DEPLOYING
    return found
