"""The two ways to print the progress of a change: with every allocation, or with one line for each service."""

import time
from collections.abc import Iterator
from contextlib import suppress

from daemon.api.allocs import ALLOC_CHECKS
from daemon.api.jobs import JOB_GET
from daemon.api.outcomes import Outcome, Stage, Standing, Verdict
from daemon.cli.following.checks import CheckWatch
from daemon.cli.following.follow import Follower
from daemon.cli.following.watch import Line
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, iso, short
from daemon.model.errors import EncampError

#: after so long without progress, the servers are asked why.
_STALL_S = 30.0
_CHECKS_S = 1.0
_UNFINISHED = (Stage.WAITING, Stage.RUNNING, Stage.CHANGING)


class DetailedReport:
    """Scripts may read its lines."""

    def __init__(self, follower: Follower, job_id: str, verbose: bool) -> None:
        self._follower = follower
        self._job_id = job_id
        self._verbose = verbose
        self._is_first = True
        self._checks: CheckWatch | None = None
        #: by subject, the line that was printed last.
        self._said: dict[tuple[str, str], str] = {}

    def step(self, outcome: Outcome, *, is_last: bool) -> None:
        self._follower.report_allocations(self._job_id, is_first=self._is_first, is_last=is_last)
        self._is_first = False
        # the verdict has the details of a failure
        if outcome.is_good or not is_last:
            self._follower.say([*self._deployment(outcome), *self._ailing(outcome), *self._groups(outcome)])
        if not is_last and outcome.groups:
            self._follower.say(self._failing_checks(outcome))

    def close(self) -> None:
        """It leaves nothing on the screen to clear."""

    def _is_news(self, kind: str, name: str, text: str) -> bool:
        before = self._said.get((kind, name))
        self._said[kind, name] = text
        return text != before

    def _deployment(self, outcome: Outcome) -> Iterator[Line]:
        id_, status = short(outcome.deployment_id, self._verbose), outcome.deployment_status
        if id_ and self._is_news("deployment", id_, status):
            yield Line(clean(f'Deployment "{id_}" {status}'), info=True)

    def _ailing(self, outcome: Outcome) -> Iterator[Line]:
        if outcome.verdict is not Verdict.UNDER_WAY:
            return
        # the failure of a migration usually ends the deployment in a moment
        deadlines = {group.group: group.deadline_ns for group in outcome.groups if not group.is_migration}
        for alloc in outcome.ailing:
            if alloc.has_failed and self._is_news("allocation", alloc.id, ""):
                yield Line(
                    clean(f'Allocation "{alloc.id[:8]}" of group "{alloc.group}" {alloc.ailment}'), info=True
                )
                yield from (Line(clean(f"    {text}"), bare=True) for text in alloc.lines)
                if deadline_ns := deadlines.get(alloc.group):
                    wait = f"The deployment waits for a healthy allocation until {iso(deadline_ns)}"
                    yield Line(f"    {wait} (progress_deadline).", bare=True)

    def _groups(self, outcome: Outcome) -> Iterator[Line]:
        for group in outcome.groups:
            if (text := _progress(group)) and self._is_news("group", group.group, text):
                yield Line(clean(f'Group "{group.group}"{text}'))

    def _failing_checks(self, outcome: Outcome) -> Iterator[Line]:
        """Asks the nodes. The verdict does not depend on them, so a node may fail to answer."""
        follower = self._follower
        if self._checks is None:
            self._checks = CheckWatch(follower.fetch(JOB_GET, id=self._job_id).job, outcome.version)
        for alloc in self._checks.due(time.monotonic(), follower.allocs):
            with suppress(EncampError):
                results = follower.ask(ALLOC_CHECKS, id=alloc.id, timeout_s=_CHECKS_S).checks
                yield from self._checks.step(alloc, results.values())


def _progress(group: Standing) -> str:
    """What follows the name of a group; "" if there is nothing to say."""
    if group.waits_for:
        return f" waits: {group.waits_for}"
    if group.stage in (Stage.SCHEDULED, Stage.EXCUSED):
        return ""
    if group.is_migration:
        is_run = group.stage in (Stage.RUNNING, Stage.COMPLETED)
        return f": {group.healthy} of {group.wanted} complete" if is_run else ""
    # the node of allocations that are kept has yet to repeat that they are healthy
    is_untouched = group.stage is Stage.UNCHANGED and group.healthy < group.wanted
    return "" if is_untouched else f": {group.healthy} of {group.wanted} healthy"


class BriefReport:
    """A service gets a line when it is finished, and one when it is first in trouble."""

    def __init__(self, follower: Follower, job_id: str) -> None:
        self._follower = follower
        self._console = follower.session.console
        self._job_id = job_id
        self._meter = Meter()
        self._troubled: set[str] = set()
        self._finished: set[str] = set()
        self._progress = ""
        self._ask_at_s = time.monotonic() + _STALL_S
        self._said_reasons: list[str] = []

    def step(self, outcome: Outcome, *, is_last: bool) -> None:
        pending = []
        for group in outcome.groups:
            if group.trouble and group.group not in self._troubled:
                self._troubled.add(group.group)
                self._show(outcome, group, group.trouble)
            if group.stage in _UNFINISHED:
                pending.append(clean(f"{group.group}: {group.text}"))
            is_finished = group.stage not in _UNFINISHED or (is_last and outcome.is_good)
            if is_finished and group.group not in self._finished:
                self._finished.add(group.group)
                self._show(outcome, group, group.text)
        if is_last:
            self.close()
        else:
            self._show_progress(outcome, "; ".join(pending))

    def close(self) -> None:
        self._meter.clear()

    def _show_progress(self, outcome: Outcome, progress: str) -> None:
        if progress != self._progress:
            self._progress = progress
            self._ask_at_s = time.monotonic() + _STALL_S
        if self._console.is_terminal:
            self._meter.show(progress)
        if time.monotonic() > self._ask_at_s:
            self._ask_at_s = time.monotonic() + _STALL_S
            self._explain_wait(outcome)

    def _explain_wait(self, outcome: Outcome) -> None:
        # an unchanged service that crashes holds the deployment up too
        done = {group.group for group in outcome.groups if group.stage not in (*_UNFINISHED, Stage.UNCHANGED)}
        follower = self._follower
        reasons = [self._progress, *follower.budget_waits, *follower.reasons(self._job_id, done)]
        self._meter.clear()
        self._console.progress([f"    {text}" for text in reasons if text and text not in self._said_reasons])
        self._said_reasons = reasons

    def _show(self, outcome: Outcome, group: Standing, text: str) -> None:
        width = max(len(each.group) for each in outcome.groups)
        self._meter.clear()
        self._console.progress([clean(f"    {group.group:<{width}}  {text}")])
