"""Follows evaluations and stops: asks the servers, and prints what they say. `changes.py` adds the verdict of a change.

Theory: it uses blocking queries, at most `POLL_S` long. A temporary failure of the agent (a new leader, a restart) is
retried for `PATIENCE_S`. Every wait ends: with its result, or after `limit_s`.
"""

import shlex
import time
from collections.abc import Container, Iterable, Sequence
from contextlib import suppress
from typing import Any

from daemon.api.allocs import ALLOC_LIST, EVAL_GET, EVAL_LIST
from daemon.api.jobs import JOB_WHY
from daemon.api.operation import Operation
from daemon.api.outcomes import JOB_OUTCOME, Outcome, Verdict
from daemon.cli.connection.session import Session
from daemon.cli.following.watch import AllocWatch, EvalWatch, Line
from daemon.cli.outage import insist
from daemon.cli.terminal.text import clean, iso, many, short, span
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, EvalStatus
from daemon.model.errors import EncampError, NotFound, PermissionDenied, Unavailable
from daemon.model.job import Job

POLL_S = 1.0
PAUSE_S = 0.1
#: while many allocations start, each list is long and soon outdated, and costs CPU time that their start may need.
_PAUSE_PER_PENDING_S = 0.02
PATIENCE_S = 30.0
#: if an evaluation takes longer than this, no server works on it, which is a fault of the servers.
EVAL_LIMIT_S = 300.0
#: the servers have deadlines of their own; this limit only prevents a script from waiting for ever.
FOLLOW_S = 24 * 3600.0
#: how often the servers are asked what waits for the disruption budget, and about how many jobs.
_WAITS_S = 10.0
_WAITING_JOBS_MAX = 5
_REASONS_MAX = 10
_HELD_LINES_MAX = 40


def exit_code(outcome: Outcome) -> int:
    """0: success; 2: something could not be placed, or cannot be reached; 1: any other failure."""
    if outcome.is_good:
        return 0
    return 2 if outcome.verdict in (Verdict.BLOCKED, Verdict.UNREACHABLE) else 1


def require_verdicts(session: Session) -> None:
    """Raises Unavailable while a server is too old to judge a change. A command asks before it does anything."""
    try:
        with suppress(NotFound, PermissionDenied):
            session.call(JOB_OUTCOME, id="")
    except Unavailable as error:
        if not error.details.get("too_old"):
            raise
        raise Unavailable(f"nothing was changed: {error.message}", too_old=True) from None


def stop_limit_s(job: Job) -> float:
    """The maximum time that a stop may take."""
    return max((group.stop_limit_ns for group in job.task_groups), default=0) / NS_PER_S


class Follower:
    """Follows one job for one command. `is_brief`: one line for each service, unless something fails."""

    def __init__(
        self, session: Session, namespace: str, *, verbose: bool = False, is_brief: bool = False
    ) -> None:
        self.session = session
        self._is_brief = is_brief and not verbose
        #: in brief, the lines about its evaluation are only printed if they say why the job cannot be placed.
        self._held: list[Line] = []
        self._namespace = namespace
        self._verbose = verbose
        self._index = 0
        self._fetched_s = 0.0
        self.allocs: tuple[Allocation, ...] = ()
        self._watch = AllocWatch(verbose=verbose)
        self.budget_waits: list[str] = []
        self._budget_due_s = time.monotonic() + _WAITS_S

    def say(self, lines: Iterable[Line]) -> None:
        """Print lines with the time of day."""
        if self._is_brief:
            self._held = [*self._held, *lines][-_HELD_LINES_MAX:]
        else:
            self._print(lines)

    def _print(self, lines: Iterable[Line]) -> None:
        stamp = iso(time.time_ns())
        shown = []
        for line in lines:
            if line.bare:
                shown.append(line.text)
            else:
                shown.append(f"{'==>' if line.info else '   '} {stamp}: {line.text}")
        self.session.console.progress(shown)

    def end(self, outcome: Outcome) -> Outcome:
        """Print an outcome, and return it."""
        details = [Line(clean(f"    {text}"), bare=True) for text in outcome.details]
        if self._is_brief:
            self._print([Line(clean(f"==> {outcome.headline}"), bare=True), *details])
        else:
            self._print([Line(clean(outcome.headline), info=True), *details])
        for warning in outcome.warnings:
            self.session.console.warn(clean(warning))
        return outcome

    def fetch[A](self, method: Operation[Any, A], **fields: Any) -> A:
        """Call a method, and retry after temporary failures.

        Raises: a temporary failure that lasts longer than PATIENCE_S; any other error, at once.
        """
        return insist(
            lambda: self.ask(method, **fields),
            PATIENCE_S,
            POLL_S,
            on_outage=lambda error: self.say([Line(f"The agent is unavailable ({error.message}); retrying")]),
        )

    def changed[A](self, method: Operation[Any, A], **fields: Any) -> A:
        """Read what has changed: waits for an index newer than the last one, for `POLL_S` at most."""
        time.sleep(self._pause_left_s())
        answer = self._next(method, **fields)
        self._fetched_s = time.monotonic()
        return answer

    def _pause_left_s(self) -> float:
        pending = sum(alloc.client_status == ClientStatus.PENDING for alloc in self.allocs)
        pause_s = max(PAUSE_S, min(pending * _PAUSE_PER_PENDING_S, POLL_S / 2))
        return max(0.0, self._fetched_s + pause_s - time.monotonic())

    def _next[A](self, method: Operation[Any, A], **fields: Any) -> A:
        answer = self.fetch(
            method, min_query_index=self._index, max_query_time_ns=int(POLL_S * NS_PER_S), **fields
        )
        index = getattr(answer, "index", 0)
        # A lower index comes from another agent or a restored state: start again from 0.
        self._index = index if index >= self._index else 0
        return answer

    def evaluation(self, eval_id: str, limit_s: float = EVAL_LIMIT_S) -> Outcome:
        """Follow an evaluation, and the evaluations that continue its work, until they are over."""
        until = time.monotonic() + limit_s
        while True:
            self.say([Line(f'Monitoring evaluation "{short(eval_id, self._verbose)}"', info=True)])
            watch = EvalWatch(eval_id, self._watch, verbose=self._verbose)
            self._index = 0
            while watch.ended is None:
                # The evaluation is read first: when it is over, all its allocations exist.
                answer = self.changed(EVAL_GET, id=eval_id)
                if not self._is_brief or answer.evaluation.failed_tg_allocs:
                    self.allocs = self.fetch(ALLOC_LIST, eval=eval_id).allocations
                self.say(watch.step(answer, self.allocs))
                if watch.ended is None and time.monotonic() > until:
                    text = f'Evaluation "{short(eval_id)}" is still {answer.evaluation.status} after {span(limit_s)}'
                    return self.end(Outcome(verdict=Verdict.TIMED_OUT, headline=text))
            each = watch.ended
            if each.status == EvalStatus.CANCELED:
                # the scheduler skips an evaluation when a newer one of the job does its work
                newest = self.fetch(EVAL_LIST, job=each.job_id, per_page=1).evaluations
                if newest and newest[0].create_index > each.create_index:
                    eval_id = newest[0].id
                    continue
            if each.failed_tg_allocs or each.status == "blocked":
                text = f"{many(len(each.failed_tg_allocs), 'group')} could not be placed completely"
                return Outcome(verdict=Verdict.BLOCKED, headline=text)
            if each.status != "complete":
                about = f": {each.status_description}" if each.status_description else ""
                text = f'Evaluation "{short(each.id)}" finished with status {each.status}{about}'
                return Outcome(verdict=Verdict.FAILED, headline=text)
            self.say(
                Line(
                    clean(f'Group "{group}": the {disruption} continues when enough instances are available')
                )
                for group, disruption in each.budget_waits.items()
            )
            if not each.next_eval:
                return Outcome(verdict=Verdict.PLACED, headline=f'Evaluation "{short(each.id)}" is complete')
            eval_id = each.next_eval

    def report_allocations(self, job_id: str, *, is_first: bool, is_last: bool) -> None:
        """Say what has changed in the job's allocations, unless they have only just been read."""
        if self._pause_left_s() and not (is_first or is_last):
            return
        self.allocs = self.fetch(ALLOC_LIST, job=job_id).allocations
        self._fetched_s = time.monotonic()
        if is_first:
            # allocations that existed before are not news
            self._watch.adopt(self.allocs)
        self.say(self._watch.step(self.allocs))

    def report_budget_waits(self, jobs: Iterable[tuple[str, str]]) -> None:
        """From time to time, say what has begun to wait for the budget of these jobs: (namespace, id)."""
        if time.monotonic() < self._budget_due_s:
            return
        self._budget_due_s = time.monotonic() + _WAITS_S
        waits = []
        for namespace, job_id in sorted(set(jobs))[:_WAITING_JOBS_MAX]:
            # this is only information, and the token may lack the right
            with suppress(EncampError):
                answer = self.session.call(JOB_WHY, id=job_id, namespace=namespace)
                waits += [clean(f'Job "{job_id}": {wait}') for wait in answer.waits]
        self.say(Line(wait) for wait in waits if wait not in self.budget_waits)
        self.budget_waits = waits

    def ask[A](self, method: Operation[Any, A], **fields: Any) -> A:
        """Call a method once."""
        return self.session.call(method, namespace=self._namespace, **fields)

    def reasons(self, job_id: str, finished: Container[str] = ()) -> list[str]:
        """The first few problems that the servers see in the job, outside of the `finished` groups."""
        with suppress(EncampError):
            answer = self.ask(JOB_WHY, id=job_id)
            groups = (group for group in answer.groups if group.group not in finished)
            return [clean(line) for group in groups for line in group.lines][:_REASONS_MAX]
        return []

    def stopping(self, job: Job) -> Outcome:
        """Follow a job until none of its allocations runs. The time limit starts again while they become fewer.

        The limit is that of one allocation; a node that has to end hundreds of them needs longer. It needs no
        `Job.Outcome`, so that a job can be stopped while older servers run.
        """
        self._watch.adopt(self.fetch(ALLOC_LIST, job=job.id).allocations)
        began_s = progress_s = time.monotonic()
        self._index, fewest = 0, None
        while True:
            self.allocs = self.changed(ALLOC_LIST, job=job.id).allocations
            self.say(self._watch.step(self.allocs))
            left = sum(not alloc.client_terminal for alloc in self.allocs)
            if not left:
                return self.end(Outcome(verdict=Verdict.STOPPED, headline=f'Job "{job.id}" has stopped'))
            if fewest is None or left < fewest:
                fewest, progress_s = left, time.monotonic()
            elif time.monotonic() > progress_s + stop_limit_s(job):
                return self.end(self._late(job.id, "stopped", time.monotonic() - began_s))

    def _late(self, job_id: str, goal: str, limit_s: float, reasons: Sequence[str] = ()) -> Outcome:
        left = [each for each in self.allocs if not each.client_terminal]
        shown = reasons or tuple(f'Allocation "{each.id[:8]}" is {each.client_status}' for each in left[:5])
        text = f'Job "{job_id}" is not {goal} after {span(limit_s)}'
        advice = f"`encamp job why {shlex.quote(job_id)}` shows more."
        return Outcome(verdict=Verdict.TIMED_OUT, headline=text, details=(*shown, advice))


def evaluation(session: Session, eval_id: str, namespace: str, *, verbose: bool = False) -> int:
    """Follow one evaluation to its end. Returns the exit code."""
    try:
        return exit_code(Follower(session, namespace, verbose=verbose).evaluation(eval_id))
    except NotFound as error:
        raise NotFound(
            f"{error.message}; it may have been garbage collected: `encamp eval list` lists what is left"
        ) from error
