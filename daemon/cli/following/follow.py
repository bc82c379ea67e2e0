"""Follows evaluations and jobs live: fetches data, passes it to the pure watches and judges, prints their lines, waits.

Theory: it uses blocking queries, at most `POLL_S` long and at least `PAUSE_S` apart. A temporary failure of the agent
(a new leader, a restart) is retried for `PATIENCE_S`. Every wait ends: with a verdict, at the job's deadlines, or after
`limit_s`.
"""

import shlex
import time
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.api.allocs import ALLOC_CHECKS, ALLOC_LIST, EVAL_GET
from daemon.api.deployments import DEPLOYMENT_GET, JOB_DEPLOYMENTS
from daemon.api.jobs import JOB_GET, JOB_WHY, GroupWhy
from daemon.api.operation import Operation
from daemon.cli.connection.session import Session
from daemon.cli.following.checks import CheckWatch
from daemon.cli.following.confirmation import Confirmation
from daemon.cli.following.deployment_watch import DeploymentWatch
from daemon.cli.following.judge import (
    HealthJudge,
    Outcome,
    Verdict,
    excused_groups,
    judge_complete,
    judge_stopped,
    stop_limit_s,
    with_abandoned,
    with_oom_kills,
)
from daemon.cli.following.watch import AllocWatch, EvalWatch, Line
from daemon.cli.outage import insist
from daemon.cli.terminal.text import clean, iso, many, short, span
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus
from daemon.model.errors import EncampError, NotFound
from daemon.model.job import Job
from daemon.model.networking.route import UPSTREAMS_REFRESH_MS
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation

POLL_S = 1.0
PAUSE_S = 0.1
#: while many allocations start, each list is long and soon outdated, and costs CPU time that their start may need.
_PAUSE_PER_PENDING_S = 0.02
PATIENCE_S = 30.0
#: if an evaluation takes longer than this, no server works on it, which is a fault of the servers.
EVAL_LIMIT_S = 300.0
#: a deployment has its own deadlines; this limit only prevents a script from waiting for ever.
DEPLOYMENT_S = 24 * 3600.0
#: how often the servers are asked what waits for the disruption budget, and about how many jobs.
_WAITS_S = 10.0
_WAITING_JOBS_MAX = 5
_REASONS_MAX = 10
#: how long the servers may need to fail a release that has no room.
_ROOM_VERDICT_S = 3.0
#: how long old allocations may take to be stopped after a deployment, and the ingress nodes to leave them out.
_HANDOVER_S = 5.0
_INGRESS_LAG_S = 2 * UPSTREAMS_REFRESH_MS / 1000


def _deployment_of(listed: Iterable[Deployment], version: int, since_index: int) -> Deployment | None:
    """That of a submission, and no earlier one of the same version."""
    for row in listed:
        is_recent = row.modify_index >= since_index and not row.retried
        if row.job_version == version and (row.active or is_recent):
            return row
    return None


def _has_overlap(allocs: Sequence[Allocation]) -> bool:
    wanted = {alloc.id: alloc for alloc in allocs if not alloc.terminal}
    return any(alloc.overlaps in wanted for alloc in wanted.values())


class Follower:
    """Follows one job for one command."""

    def __init__(self, session: Session, namespace: str, *, verbose: bool = False) -> None:
        self._session = session
        self._namespace = namespace
        self._verbose = verbose
        self._index = 0
        self._fetched_s = 0.0
        #: creation time of the evaluation that was followed last, by the servers' clock, which may differ from ours.
        self._evaluated_ns = 0
        self.allocs: tuple[Allocation, ...] = ()
        self._watch = AllocWatch(verbose=verbose)
        #: group -> what it was last said to wait for.
        self._waiting: dict[str, str] = {}
        self._budget_waits: list[str] = []
        self._budget_due_s = time.monotonic() + _WAITS_S

    def say(self, lines: Iterable[Line]) -> None:
        """Print lines with the time of day."""
        stamp = iso(time.time_ns())
        shown = []
        for line in lines:
            if line.bare:
                shown.append(line.text)
            else:
                shown.append(f"{'==>' if line.info else '   '} {stamp}: {line.text}")
        self._session.console.progress(shown)

    def end(self, verdict: Verdict) -> Verdict:
        """Print a verdict, and return it."""
        details = [Line(f"    {text}", bare=True) for text in verdict.lines]
        self.say([Line(verdict.headline, info=True), *details])
        return verdict

    def fetch[A](self, method: Operation[Any, A], **fields: Any) -> A:
        """Call a method, and retry after temporary failures.

        Raises: a temporary failure that lasts longer than PATIENCE_S; any other error, at once.
        """
        return insist(
            lambda: self._session.call(method, namespace=self._namespace, **fields),
            PATIENCE_S,
            POLL_S,
            on_retry=lambda error: self.say([Line(f"The agent is unavailable ({error.message}); retrying")]),
        )

    def changed[A](self, method: Operation[Any, A], **fields: Any) -> A:
        """Read what has changed: waits for an index newer than the last one, for `POLL_S` at most."""
        since = time.monotonic() - self._fetched_s
        pending = sum(alloc.client_status == ClientStatus.PENDING for alloc in self.allocs)
        pause_s = max(PAUSE_S, min(pending * _PAUSE_PER_PENDING_S, POLL_S / 2))
        if since < pause_s:
            time.sleep(pause_s - since)
        answer = self.fetch(
            method, min_query_index=self._index, max_query_time_ns=int(POLL_S * NS_PER_S), **fields
        )
        index = getattr(answer, "index", 0)
        # A lower index comes from another agent or a restored state: start again from 0.
        self._index = index if index >= self._index else 0
        self._fetched_s = time.monotonic()
        return answer

    def evaluation(self, eval_id: str, limit_s: float = EVAL_LIMIT_S) -> Verdict:
        """Follow an evaluation, and the evaluations that continue its work, until they are over."""
        until = time.monotonic() + limit_s
        while True:
            self.say([Line(f'Monitoring evaluation "{short(eval_id, self._verbose)}"', info=True)])
            watch = EvalWatch(eval_id, self._watch, verbose=self._verbose)
            self._index = 0
            while watch.ended is None:
                # The evaluation is read first: when it is over, all its allocations exist.
                answer = self.changed(EVAL_GET, id=eval_id)
                self.allocs = self.fetch(ALLOC_LIST, eval=eval_id).allocations
                self.say(watch.step(answer, self.allocs))
                if watch.ended is None and time.monotonic() > until:
                    text = f'Evaluation "{short(eval_id)}" is still {answer.evaluation.status} after {span(limit_s)}'
                    return self.end(Verdict(Outcome.TIMED_OUT, text))
            each = watch.ended
            self._evaluated_ns = each.create_time_ns
            if each.failed_tg_allocs or each.status == "blocked":
                count = many(len(each.failed_tg_allocs), "group")
                return self._failure_for_room(each) or Verdict(
                    Outcome.BLOCKED, f"{count} could not be placed completely"
                )
            if each.status != "complete":
                about = f": {each.status_description}" if each.status_description else ""
                return Verdict(
                    Outcome.FAILED, f'Evaluation "{short(each.id)}" finished with status {each.status}{about}'
                )
            self.say(
                Line(
                    clean(f'Group "{group}": the {disruption} continues when enough instances are available')
                )
                for group, disruption in each.budget_waits.items()
            )
            if not each.next_eval:
                return Verdict(Outcome.PLACED, f'Evaluation "{short(each.id)}" is complete')
            eval_id = each.next_eval

    def _failure_for_room(self, evaluation: Evaluation) -> Verdict | None:
        """The servers fail a release on probation at once if its new instances do not fit beside the old ones."""
        if not evaluation.deployment_id:
            return None
        until = time.monotonic() + _ROOM_VERDICT_S
        self._index = 0
        while time.monotonic() < until:
            row = self.changed(DEPLOYMENT_GET, id=evaluation.deployment_id).deployment
            if row is None or not row.has_probation or not row.job_version:
                return None
            if row.status is DeploymentStatus.FAILED:
                return DeploymentWatch(row.job_id, row.job_version).step(row)[1]
        return None

    def _until(self, job_id: str, step: Callable[[], Verdict | None], limit_s: float) -> Verdict | None:
        """Refresh and call `step` until there is a verdict. Returns None after `limit_s`."""
        until = time.monotonic() + limit_s
        # allocations that existed before are not news
        self._watch.adopt(self.fetch(ALLOC_LIST, job=job_id).allocations)
        self._index = 0
        while True:
            self.allocs = self.changed(ALLOC_LIST, job=job_id).allocations
            self.say(self._watch.step(self.allocs))
            verdict = step()
            if verdict is not None:
                return self.end(verdict)
            if time.monotonic() > until:
                return None

    def _dependencies(self, job: Job) -> list[GroupWhy]:
        """Say what groups have begun to wait for. Returns the state of all groups, if the job has dependencies."""
        groups = list(self.fetch(JOB_WHY, id=job.id).groups) if job.may_wait else []
        before, self._waiting = (
            self._waiting,
            {each.group: each.waits_for[0] for each in groups if each.waits_for},
        )
        news = (item for item in self._waiting.items() if item[1] != before.get(item[0]))
        self.say(Line(clean(f'Group "{group}" waits: {reason}')) for group, reason in news)
        return groups

    def report_budget_waits(self, jobs: Iterable[tuple[str, str]]) -> None:
        """From time to time, say what has begun to wait for the budget of these jobs: (namespace, id)."""
        if time.monotonic() < self._budget_due_s:
            return
        self._budget_due_s = time.monotonic() + _WAITS_S
        waits = []
        for namespace, job_id in sorted(set(jobs))[:_WAITING_JOBS_MAX]:
            # this is only information, and the token may lack the right
            with suppress(EncampError):
                answer = self._session.call(JOB_WHY, id=job_id, namespace=namespace)
                waits += [clean(f'Job "{job_id}": {wait}') for wait in answer.waits]
        self.say(Line(wait) for wait in waits if wait not in self._budget_waits)
        self._budget_waits = waits

    def health(
        self, job: Job, version: int, limit_s: float, *, since_index: int, until_healthy: bool = False
    ) -> Verdict:
        """Follow a service or system job until it is healthy, or cannot become healthy in time.

        The wait also ends when canaries wait for promotion by a person, unless `until_healthy` is set. `since_index` is
        the index of the submission: results of earlier deployments of the same version do not count.
        """
        excused = excused_groups(job, since_index)
        judge = HealthJudge(job, version, time.monotonic(), self._evaluated_ns, excused)
        migrations = frozenset(group.name for group in job.task_groups if group.once)
        deployment = DeploymentWatch(
            job.id,
            version,
            until_healthy=until_healthy,
            verbose=self._verbose,
            migrations=migrations,
            is_compose=job.is_project,
        )
        checks = CheckWatch(job, version)
        confirmation = Confirmation(job, excused)

        def step() -> Verdict | None:
            # Read after the allocations, so that they include all health reports that the deployment counts. A job that
            # was reverted already has a newer deployment.
            row = _deployment_of(self.fetch(JOB_DEPLOYMENTS, id=job.id).deployments, version, since_index)
            if row is not None and row.status is DeploymentStatus.FAILED:
                # the report that has failed it may be newer than the list
                self.allocs = self.fetch(ALLOC_LIST, job=job.id).allocations
            if row is not None and row.scaled_groups:
                scaled = self.fetch(JOB_GET, id=job.id).job
                judge.job = scaled if scaled.version == version else judge.job
            news, ended = deployment.step(row, self.allocs)
            self._dependencies(job)
            self.report_budget_waits([(self._namespace, job.id)])
            ruled = deployment.ruled(row)
            lines, verdict = judge.step(time.monotonic(), self.allocs, ruled=ruled, waiting=self._waiting)
            # the allocations of a deployment that has ended may have joined the next version
            self.say([*news, *(lines if ended is None else ()), *self._poll(checks)])
            if (
                ended is None
                and verdict is not None
                and verdict.exit_code == 0
                and row is not None
                and row.active
            ):
                # the version is not known to be good before the deployment has ended.
                self._await_change_of(row)
                return None
            verdict = ended or verdict
            if verdict is not None and verdict.exit_code == 0:
                groups = self.fetch(JOB_WHY, id=job.id).groups
                lines, verdict = confirmation.step(time.monotonic(), verdict, groups)
                self.say(lines)
                if verdict is not None and (notes := deployment.running_migrations(self.allocs)):
                    verdict = replace(verdict, lines=(*verdict.lines, *notes))
            return verdict

        verdict = self._until(job.id, step, limit_s)
        has_started_first = any(alloc.overlaps and alloc.create_index >= since_index for alloc in self.allocs)
        if verdict is not None and verdict.exit_code == 0 and job.claims and has_started_first:
            self._await_handover(job.id)
        return verdict or self._late(job.id, "healthy", limit_s, self._reasons(job))

    def _await_handover(self, job_id: str) -> None:
        """Whoever looks at the site after this command expects the new version, and none of the old allocations."""
        until = time.monotonic() + _HANDOVER_S
        while _has_overlap(self.allocs) and time.monotonic() < until:
            self.allocs = self.changed(ALLOC_LIST, job=job_id).allocations
        time.sleep(_INGRESS_LAG_S)

    def _reasons(self, job: Job, finished: Container[str] = ()) -> list[str]:
        """The first few problems that the servers see in the job, outside of the `finished` groups."""
        with suppress(EncampError):
            answer = self._session.call(JOB_WHY, id=job.id, namespace=self._namespace)
            groups = (group for group in answer.groups if group.group not in finished)
            return [clean(line) for group in groups for line in group.lines][:_REASONS_MAX]
        return []

    def _await_change_of(self, deployment: Deployment) -> None:
        """Wait for the deployment instead of the allocations, which do not change when it ends."""
        self._index = deployment.modify_index
        # one row needs no pause
        self._fetched_s = 0.0
        with suppress(NotFound):
            self.changed(DEPLOYMENT_GET, id=deployment.id)
        self._index = 0
        self._fetched_s = 0.0

    def _poll(self, checks: CheckWatch) -> list[Line]:
        """Ask nodes for the results of checks. The verdict does not depend on them, so a node may fail to answer."""
        lines = []
        for alloc in checks.due(time.monotonic(), self.allocs):
            with suppress(EncampError):
                answer = self._session.call(
                    ALLOC_CHECKS, id=alloc.id, namespace=self._namespace, timeout_s=POLL_S
                )
                lines += checks.step(alloc, answer.checks.values())
        return lines

    def deployment(self, deployment_id: str, limit_s: float = DEPLOYMENT_S) -> Verdict:
        """Follow a deployment to its end. It does not stop at canaries that wait for a person."""
        until = time.monotonic() + limit_s
        watch: DeploymentWatch | None = None
        self._index = 0
        while True:
            row = self.changed(DEPLOYMENT_GET, id=deployment_id).deployment
            if row is None:
                raise NotFound(
                    f"deployment {deployment_id} was garbage collected while it was being followed"
                )
            if watch is None:
                watch = DeploymentWatch(
                    row.job_id, row.job_version, until_healthy=True, verbose=self._verbose
                )
            lines, verdict = watch.step(row)
            self.say([*lines, *watch.progress(row)])
            self.report_budget_waits([(row.namespace, row.job_id)])
            if verdict is None and not row.active:
                text = f'Job "{row.job_id}": version {row.job_version} is deployed'
                verdict = Verdict(Outcome.HEALTHY, text)
            if verdict is not None:
                return self.end(verdict)
            if time.monotonic() > until:
                text = f'Deployment "{short(deployment_id)}" is still {row.status} after {span(limit_s)}'
                return self.end(Verdict(Outcome.TIMED_OUT, text))

    def completion(self, job: Job, version: int, limit_s: float) -> Verdict:
        """Follow a batch job to its end."""

        def step() -> Verdict | None:
            # The status is read after the allocations; a dead job gets no new ones.
            status = self.fetch(JOB_GET, id=job.id).job.status
            if status == "dead":
                self.allocs = self.fetch(ALLOC_LIST, job=job.id).allocations
            groups = self._dependencies(job)
            verdict = judge_complete(job, status, version, self.allocs)
            if verdict is None:
                return None
            return with_oom_kills(job, version, with_abandoned(job, verdict, groups), self.allocs)

        return self._until(job.id, step, limit_s) or self._late(job.id, "complete", limit_s)

    def stopping(self, job: Job) -> Verdict:
        """Follow a job until none of its allocations runs. The time limit starts again while they become fewer.

        The limit is that of one allocation; a node that has to end hundreds of them needs longer.
        """
        limit_s, began_s = stop_limit_s(job), time.monotonic()
        before = sum(not each.client_terminal for each in self.fetch(ALLOC_LIST, job=job.id).allocations)
        while not (verdict := self._until(job.id, lambda: judge_stopped(job.id, self.allocs)[1], limit_s)):
            left = sum(not each.client_terminal for each in self.allocs)
            if left >= before:
                return self._late(job.id, "stopped", time.monotonic() - began_s)
            before = left
        return verdict

    def _late(self, job_id: str, wanted: str, limit_s: float, reasons: Sequence[str] = ()) -> Verdict:
        left = [each for each in self.allocs if not each.client_terminal]
        shown = reasons or tuple(f'Allocation "{each.id[:8]}" is {each.client_status}' for each in left[:5])
        text = f'Job "{job_id}" is not {wanted} after {span(limit_s)}'
        advice = f"`encamp job why {shlex.quote(job_id)}` shows more."
        return self.end(Verdict(Outcome.TIMED_OUT, text, (*shown, advice)))


def evaluation(session: Session, eval_id: str, namespace: str, *, verbose: bool = False) -> Verdict:
    """Follow one evaluation to its end."""
    try:
        return Follower(session, namespace, verbose=verbose).evaluation(eval_id)
    except NotFound as error:
        raise NotFound(
            f"{error.message}; it may have been garbage collected: `encamp eval list` lists what is left"
        ) from error
