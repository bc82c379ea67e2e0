"""Reads and follows the rollout of a multiregion job in all its regions."""

import shlex
import time
from collections.abc import Sequence
from typing import NamedTuple

from daemon.api.outcomes import Outcome, Verdict
from daemon.api.rollouts import ROLLOUT_GET
from daemon.cli.connection.session import Session
from daemon.cli.following.follow import POLL_S, Follower
from daemon.cli.following.watch import Line
from daemon.cli.terminal.text import Report, clean, render, short, span, status, table
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.model.releases.rollout import Phase

UNKNOWN = "unknown"


class Part(NamedTuple):
    """One region's part."""

    region: str
    phase: str = UNKNOWN
    description: str = ""
    deployment_id: str = ""
    rollout_id: str = ""


def parts(session: Session, namespace: str, job_id: str, regions: Sequence[str]) -> list[Part]:
    """Ask each region. One that cannot answer has the phase `unknown`."""
    found = []
    for region in regions:
        try:
            answer = session.call(ROLLOUT_GET, id=job_id, namespace=namespace, region=region)
        except EncampError as error:
            found.append(Part(region, description=error.message))
            continue
        row = answer.rollout
        if row is None:
            found.append(Part(region, description="it has not received the job"))
        else:
            found.append(Part(region, row.phase.value, row.description, answer.deployment_id, row.id))
    return found


def lines(found: Sequence[Part], *, verbose: bool = False) -> Report:
    rows = [
        (each.region, short(each.deployment_id, verbose), status(each.phase), each.description)
        for each in found
    ]
    return table(("Region", "ID", "Status", "Description"), rows)


def verdict(job_id: str, rollout_id: str, found: Sequence[Part]) -> Outcome | None:
    """How the rollout has ended; None while it goes on."""
    if any(each.rollout_id not in ("", rollout_id) for each in found):
        return Outcome(verdict=Verdict.FAILED, headline=f'Job "{job_id}" was submitted again meanwhile')
    if all(each.phase == Phase.SUCCESSFUL for each in found):
        return Outcome(verdict=Verdict.HEALTHY, headline=f'Job "{job_id}" is deployed in all its regions')
    failed = [each.region for each in found if each.phase == Phase.FAILED]
    if failed and not any(each.phase in (Phase.PENDING, Phase.RUNNING) for each in found):
        advice = f"`encamp job why -region {failed[0]} {shlex.quote(job_id)}` says more."
        return Outcome(
            verdict=Verdict.FAILED,
            headline=f'Job "{job_id}" has failed in {", ".join(failed)}',
            details=(*render(lines(found)), advice),
        )
    return None


def follow(session: Session, job: Job, rollout_id: str, limit_s: float) -> Outcome:
    """Follow a submission until all regions have deployed it, or none is still trying."""
    assert job.multiregion is not None
    follower, until, said = (
        Follower(session, job.namespace),
        time.monotonic() + limit_s,
        set[tuple[str, ...]](),
    )
    while True:
        found = parts(session, job.namespace, job.id, job.multiregion.names)
        news = [each for each in found if each[:3] not in said]
        said = {each[:3] for each in found}
        follower.say(
            Line(
                clean(
                    f'Region "{each.region}" is {each.phase}'
                    + (f": {each.description}" if each.description else "")
                )
            )
            for each in news
        )
        if ended := verdict(job.id, rollout_id, found):
            return follower.end(ended)
        if time.monotonic() > until:
            text = f'Job "{job.id}" is not deployed in all its regions after {span(limit_s)}'
            return follower.end(
                Outcome(verdict=Verdict.TIMED_OUT, headline=text, details=tuple(render(lines(found))))
            )
        time.sleep(POLL_S / 2)
