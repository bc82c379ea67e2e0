"""Follows a release with one line for each service. If it fails, the verdict has the details."""

import time
from collections import deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from daemon.cli.connection.session import Session
from daemon.cli.following.follow import Follower
from daemon.cli.following.judge import Verdict, excused_groups
from daemon.cli.following.watch import Line
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup

_DETAILS_MAX = 40
#: after so long without progress, the servers are asked why.
_STALL_S = 30.0
UNCHANGED = "unchanged"


class Standing(NamedTuple):
    """How far a service is."""

    text: str
    is_final: bool = False


def standing(job: Job, group: TaskGroup, allocs: Sequence[Allocation], since_index: int) -> Standing:
    """`allocs`: those of the group. `since_index`: that of the submission."""
    if group.schedule is not None:
        return Standing(f"scheduled: {group.schedule}", is_final=True)
    if group.name in excused_groups(job, since_index):
        return Standing("unchanged, and was failing before", is_final=True)
    current = [alloc for alloc in allocs if alloc.job_version == job.version]
    is_new = any(alloc.create_index >= since_index for alloc in current)
    if group.once or group.may_complete:
        completed = [alloc for alloc in current if alloc.client_status is ClientStatus.COMPLETE]
        if is_new and sum(alloc.create_index >= since_index for alloc in completed) >= group.count:
            return Standing("completed", is_final=True)
    live = [alloc for alloc in current if not alloc.terminal]
    if group.once:
        if any(not alloc.terminal for alloc in allocs):
            return Standing("running")
        # a revert does not repeat it
        return Standing(UNCHANGED, is_final=True) if job.reverts_to >= 0 else Standing("waiting")
    if not live:
        return Standing("waiting")
    if not is_new and len(live) >= group.count:
        return Standing(UNCHANGED, is_final=True)
    healthy = sum(alloc.is_healthy for alloc in live)
    if job.type is JobType.SYSTEM:
        return Standing(f"{healthy} of {len(live)} healthy")
    return Standing(f"{healthy} of {group.count} healthy", is_final=healthy >= group.count)


def trouble(alloc: Allocation) -> str:
    """One line about why a new allocation does not work, or ""."""
    condition = alloc.condition
    if condition is None or not (condition.crash or condition.trial or alloc.is_unhealthy):
        return ""
    return condition.explanation


class ReleaseFollower(Follower):
    def __init__(self, session: Session, namespace: str) -> None:
        super().__init__(session, namespace)
        #: the usual lines about its evaluation, which say why a job cannot be placed.
        self._placement: deque[Line] = deque(maxlen=_DETAILS_MAX)
        self._troubled: set[str] = set()
        self._meter = Meter()
        self._job: Job | None = None
        self._since_index = 0
        self._finished: set[str] = set()
        #: finished, but not proved healthy: one that crashes holds the deployment up.
        self._unchanged: set[str] = set()
        self._progress = ""
        self._ask_at_s = 0.0
        self._said_reasons: list[str] = []

    def health(
        self, job: Job, version: int, limit_s: float, *, since_index: int, until_healthy: bool = False
    ) -> Verdict:
        self._job = job
        self._since_index = since_index
        return super().health(job, version, limit_s, since_index=since_index, until_healthy=until_healthy)

    def say(self, lines: Iterable[Line]) -> None:
        if self._job is None:
            self._placement.extend(lines)
        else:
            self._show_trouble(self._job)
            self._show_services(self._job)

    def end(self, verdict: Verdict) -> Verdict:
        self._meter.clear()
        if verdict.exit_code and self._job is None:
            super().say(self._placement)
        if not verdict.exit_code and self._job is not None:
            for name, state in self._unfinished(self._job).items():
                self._finish(self._job, name, UNCHANGED if state.text == "waiting" else state.text)
        self._session.console.progress(
            [f"==> {verdict.headline}", *(f"    {text}" for text in verdict.lines)]
        )
        return verdict

    def _show_trouble(self, job: Job) -> None:
        """Once for each service."""
        for alloc in self.allocs:
            is_news = alloc.create_index >= self._since_index and alloc.task_group not in self._troubled
            if is_news and (text := trouble(alloc)):
                self._troubled.add(alloc.task_group)
                self._show(job, alloc.task_group, text)

    def _unfinished(self, job: Job) -> dict[str, Standing]:
        return {
            group.name: standing(
                job,
                group,
                [alloc for alloc in self.allocs if alloc.task_group == group.name],
                self._since_index,
            )
            for group in job.task_groups
            if group.is_wanted and group.name not in self._finished
        }

    def _show_services(self, job: Job) -> None:
        pending = []
        for name, state in self._unfinished(job).items():
            if state.is_final:
                self._finish(job, name, state.text)
            else:
                pending.append(clean(f"{name}: {state.text}"))
        progress = "; ".join(pending)
        if progress != self._progress:
            self._progress = progress
            self._ask_at_s = time.monotonic() + _STALL_S
        if self._session.console.is_terminal:
            self._meter.show(progress)
        if time.monotonic() > self._ask_at_s > 0:
            self._ask_at_s = time.monotonic() + _STALL_S
            self._explain_wait(job)

    def _explain_wait(self, job: Job) -> None:
        reasons = [self._progress, *self._budget_waits, *self._reasons(job, self._finished - self._unchanged)]
        self._meter.clear()
        self._session.console.progress(
            [f"    {text}" for text in reasons if text and text not in self._said_reasons]
        )
        self._said_reasons = reasons

    def _finish(self, job: Job, name: str, text: str) -> None:
        self._finished.add(name)
        if text == UNCHANGED:
            self._unchanged.add(name)
        self._show(job, name, text)

    def _show(self, job: Job, name: str, text: str) -> None:
        width = max(len(group.name) for group in job.task_groups)
        self._meter.clear()
        self._session.console.progress([clean(f"    {name:<{width}}  {text}")])
