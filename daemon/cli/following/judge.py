"""Decides when a submitted job has reached the requested state: healthy, complete or stopped. Pure.

Theory: the caller passes the job's allocations and the time to a judge, until the judge gives a verdict. Only
allocations of the submitted version count. The node's own health report has priority, unless a task has restarted
since. Without a report, tasks count as healthy after they have been seen running for min_healthy_time plus GRACE_S. A
successful verdict is true at the moment at which it is given. Every wait is limited by the job's own deadlines, which
start again whenever another allocation becomes healthy. A deployment has its own deadlines and replaces failed
allocations; during a deployment, a failure is therefore only reported, and does not end the wait.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import StrEnum
lazy import shlex

from msgspec import Struct, field

from daemon.api.jobs import GroupWhy
from daemon.cli.terminal.text import clean, iso, span
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DesiredStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import UpdateStrategy
lazy from daemon.cli.following.watch import Line
lazy from daemon.cli.views.allocs import last_words
lazy from daemon.model.alloc import Allocation
lazy from daemon.model.runs.completion import did_its_work
lazy from daemon.model.wording import some_names

#: extra seconds for a node to report the health of tasks that have been seen running for min_healthy_time.
GRACE_S = 5.0
_OOM_LINES_MAX = 5


class Outcome(StrEnum):
    """The result of following a job."""

    HEALTHY = "healthy"
    PROMOTABLE = "promotable"
    PLACED = "placed"
    COMPLETE = "complete"
    STOPPED = "stopped"
    REGISTERED = "registered"
    BLOCKED = "blocked"
    UNHEALTHY = "unhealthy"
    FAILED = "failed"
    TIMED_OUT = "timed-out"


_GOOD = frozenset(Outcome) - {Outcome.BLOCKED, Outcome.UNHEALTHY, Outcome.FAILED, Outcome.TIMED_OUT}


class Verdict(Struct, frozen=True):
    """The final result. `lines` explain it to a person."""

    outcome: Outcome
    headline: str
    lines: tuple[str, ...] = ()

    @property
    def exit_code(self) -> int:
        """0: success; 2: something could not be placed; 1: any other failure."""
        if self.outcome in _GOOD:
            return 0
        return 2 if self.outcome is Outcome.BLOCKED else 1


class _Progress(Struct):
    """What a judge remembers about one group."""

    healthy: int = -1
    since_s: float = 0.0


class HealthJudge(Struct):
    """Decides whether a service or system job is healthy."""

    job: Job
    version: int
    started_s: float
    #: start of the following, by the servers' clock.
    began_ns: int = 0
    #: the groups that do not count.
    excused: tuple[str, ...] = ()
    _groups: dict[str, _Progress] = field(default_factory=dict)
    #: allocation id -> (restarts so far, time since when its tasks have been seen running).
    _running: dict[str, tuple[int, float]] = field(default_factory=dict)
    #: unhealthy allocations that have been reported already.
    _told: set[str] = field(default_factory=set)

    def step(
        self,
        now_s: float,
        allocs: Sequence[Allocation],
        *,
        ruled: Mapping[str, int] | None = None,
        waiting: Collection[str] = (),
    ) -> tuple[list[Line], Verdict | None]:
        """Lines for what has changed, and the verdict when there is one.

        `ruled`: groups whose deadlines and failures are decided by a deployment, each with the time by which it must
        make progress, or 0. `waiting`: groups that wait for their dependencies, and have no deadline meanwhile.
        """
        ruled = ruled or {}
        current = [
            each
            for each in allocs
            if each.job_version == self.version
            and each.desired_status == DesiredStatus.RUN
            and not each.next_allocation
            and each.task_group not in self.excused
        ]
        lines: list[Line] = []
        for bad in filter(_unhealthy, current):
            if bad.task_group not in ruled:
                return [], _unhealthy_verdict(self.job, bad)
            lines += self._news(bad, ruled[bad.task_group])
        complete = True
        for group in (group for group in self.job.task_groups if group.name not in self.excused):
            mine = [each for each in current if each.task_group == group.name]
            wanted = len(mine) if self.job.type == JobType.SYSTEM else group.count
            if group.name in waiting:
                self._groups[group.name], complete = _Progress(since_s=now_s), False
                continue
            if group.once and group.name not in ruled:
                # it may have completed in an earlier version
                complete = complete and all(each.client_terminal for each in mine)
                continue
            if group.may_complete:
                wanted -= self._completed_earlier(group, allocs)
            if group.name in ruled:
                # the deployment counts only the nodes' health reports
                healthy = sum(_said(each) is True for each in mine)
            else:
                healthy = sum(self._is_healthy(now_s, each, group) for each in mine)
            progress = self._groups.setdefault(group.name, _Progress(since_s=self.started_s))
            if healthy != progress.healthy:
                progress.healthy, progress.since_s = healthy, now_s
                word = "complete" if group.once else "healthy"
                if healthy >= wanted or not self._is_untouched(group, mine):
                    lines.append(Line(f'Group "{clean(group.name)}": {healthy} of {wanted} {word}'))
            if healthy < wanted:
                complete = False
                limit_s = update_of(self.job, group).healthy_deadline_ns / NS_PER_S
                if group.name not in ruled and now_s - progress.since_s > limit_s + GRACE_S:
                    return lines, self._late(group, healthy, wanted, mine, limit_s)
        if (
            complete
            and self.job.type == JobType.SYSTEM
            and not (current or self.excused)
            and self.job.task_groups
        ):
            return lines, Verdict(
                Outcome.BLOCKED,
                f'Job "{self.job.id}" is not running: no node is eligible; it is placed when one joins',
            )
        return lines, self._success(current) if complete else None

    def _completed_earlier(self, group: TaskGroup, allocs: Sequence[Allocation]) -> int:
        """What has completed is not updated to a version that a scaling or a revert has made."""
        earlier = (
            alloc for alloc in allocs if alloc.task_group == group.name and alloc.job_version < self.version
        )
        return sum(
            alloc.client_status == ClientStatus.COMPLETE and not alloc.server_terminal for alloc in earlier
        )

    def _is_untouched(self, group: TaskGroup, allocs: Sequence[Allocation]) -> bool:
        """Whether the group has only kept its allocations, whose node has yet to repeat that they are healthy."""
        kept = [alloc for alloc in allocs if alloc.create_index < self.job.job_modify_index and alloc.all_run]
        return len(kept) >= group.count and not any(map(_unhealthy, kept))

    def _news(self, bad: Allocation, deadline_ns: int) -> list[Line]:
        """The problem of an allocation during a deployment; reported only once."""
        if bad.id in self._told:
            return []
        self._told.add(bad.id)
        where = f'Allocation "{bad.id[:8]}" of group "{clean(bad.task_group)}"'
        details = last_words(bad)
        group = self.job.group(bad.task_group)
        # the failure of a migration usually ends the deployment in a moment
        if deadline_ns and not (group is not None and group.once):
            details.append(
                f"The deployment waits for a healthy allocation until {iso(deadline_ns)} (progress_deadline)."
            )
        return [
            Line(f"{where} {_ailment(bad)}", info=True),
            *(Line(f"    {text}", bare=True) for text in details),
        ]

    def _success(self, current: Sequence[Allocation]) -> Verdict:
        count = sum(not each.client_terminal for each in current)
        if self.excused:
            apart = clean(some_names(self.excused))
            return Verdict(
                Outcome.HEALTHY, f'Job "{self.job.id}" is updated: {count} healthy, not counting {apart}'
            )
        what = "all its allocations are healthy" if count != 1 else "its allocation is healthy"
        if count:
            text = f"{count} running, {what}"
        else:
            text = "none running, all have completed" if current else "no allocations were requested"
        return Verdict(Outcome.HEALTHY, f'Job "{self.job.id}" is up: {text}')

    def _is_healthy(self, now_s: float, alloc: Allocation, group: TaskGroup) -> bool:
        if group.may_complete and alloc.client_status == ClientStatus.COMPLETE:
            return True
        if not alloc.all_run:
            self._running.pop(alloc.id, None)
            return False
        if (said := _said(alloc)) is not None and not _restarted_since(alloc):
            return said
        restarts = _restarts(alloc)
        seen = self._running.get(alloc.id)
        if seen is None or seen[0] != restarts:
            seen = self._running[alloc.id] = (restarts, now_s - self._ran_before_s(alloc))
        return now_s - seen[1] >= update_of(self.job, group).min_healthy_time_ns / NS_PER_S + GRACE_S

    def _ran_before_s(self, alloc: Allocation) -> float:
        """Seconds for which all its tasks had already run when the following began."""
        started = [state.started_at_ns for state in alloc.task_states.values()]
        return max(0.0, (self.began_ns - max(started)) / NS_PER_S) if started and all(started) else 0.0

    def _late(
        self, group: TaskGroup, healthy: int, wanted: int, mine: Iterable[Allocation], limit_s: float
    ) -> Verdict:
        bad = [each for each in mine if not each.all_run or _restarts(each)]
        return Verdict(
            Outcome.TIMED_OUT,
            f'Job "{self.job.id}": group "{group.name}" has {healthy} of {wanted} healthy, and no more became '
            f"healthy within its healthy_deadline of {span(limit_s)}",
            (*(line for each in bad[:3] for line in last_words(each)), _logs(self.job.id)),
        )


def excused_groups(job: Job, since_index: int) -> tuple[str, ...]:
    """The groups that do not count for the submission at that index. One that made no version excuses none."""
    return job.excused_groups if job.job_modify_index >= since_index else ()


def update_of(job: Job, group: TaskGroup) -> UpdateStrategy:
    """The health rules of a group: its own, the job's, or the defaults."""
    return group.update or job.update or UpdateStrategy()


def _said(alloc: Allocation) -> bool | None:
    """The health that the node has reported; None: not reported yet."""
    return alloc.deployment_status.healthy if alloc.deployment_status else None


def _restarts(alloc: Allocation) -> int:
    return sum(state.restarts for state in alloc.task_states.values())


def _restarted_since(alloc: Allocation) -> bool:
    """True when a task has restarted after the node's health report."""
    last_ns = max((state.last_restart_ns for state in alloc.task_states.values()), default=0)
    return alloc.deployment_status is not None and last_ns > alloc.deployment_status.timestamp_ns


def _unhealthy(alloc: Allocation) -> bool:
    return alloc.client_status == ClientStatus.FAILED or (_said(alloc) is False and not alloc.client_terminal)


def _has_crashed_on_probation(alloc: Allocation) -> bool:
    trial = alloc.condition.trial if alloc.condition is not None else None
    return trial is not None and trial.crashes > 0


def _ailment(alloc: Allocation) -> str:
    if alloc.client_status == ClientStatus.FAILED:
        return "has failed"
    return "is unhealthy" if _unhealthy(alloc) else "keeps restarting"


def is_under_way(job: Job, placement: Verdict) -> bool:
    """Whether there is an end to wait for. Inputs take turns in the room that there is."""
    return placement.outcome is Outcome.PLACED or (placement.outcome is Outcome.BLOCKED and job.has_inputs)


def _logs(job_id: str) -> str:
    return f"`encamp job logs -stderr -all {shlex.quote(job_id)}` shows the full error output."


def why_bad(allocs: Iterable[Allocation], version: int, known: str) -> list[str]:
    """The latest events and output of the newest unhealthy allocation of a version, and the commands that show more.

    `known`: as for `last_words`.
    """
    mine = [each for each in allocs if each.job_version == version]
    bad = [
        each
        for each in mine
        if _unhealthy(each) or (_said(each) is None and _restarts(each)) or _has_crashed_on_probation(each)
    ]
    if not bad:
        return []
    newest = max(bad, key=lambda each: each.create_index)
    id_ = newest.id[:8]
    head = f'allocation "{id_}" of group "{clean(newest.task_group)}" {_ailment(newest)}'
    # many programs log their errors to standard output
    logs = (
        f"`encamp alloc logs -stderr {id_}` shows its error output, `encamp job logs -all "
        f"{shlex.quote(newest.job_id)}` all output of all allocations."
    )
    return [head, *last_words(newest, known), logs]


def _unhealthy_verdict(job: Job, alloc: Allocation) -> Verdict:
    then = " It will be rescheduled after a delay." if alloc.followup_eval_id else ""
    id_ = alloc.id[:8]
    return Verdict(
        Outcome.UNHEALTHY,
        f'Job "{job.id}": allocation "{id_}" of group "{alloc.task_group}" {_ailment(alloc)}.{then}',
        (
            *last_words(alloc),
            f"`encamp alloc status {id_}` and `encamp alloc logs -stderr {id_}` show more.",
            _logs(job.id),
        ),
    )


def judge_complete(job: Job, status: str, version: int, allocs: Sequence[Allocation]) -> Verdict | None:
    """Whether and how a batch job has ended: by the job's status, then by the newest allocation of each name."""
    if status != "dead":
        return None
    if any(each.job_version == version and not each.client_terminal for each in allocs):
        # stopped allocations have not ended yet
        return None
    everywhere = job.type == JobType.SYSBATCH
    newest: dict[tuple[str, str], Allocation] = {}
    for each in sorted(allocs, key=lambda each: each.create_index):
        if each.job_version == version:
            newest[each.name, each.node_id if everywhere else ""] = each
    bad = [
        each
        for each in newest.values()
        if each.client_status != ClientStatus.COMPLETE or _any_failed(each) or _cut_short(each)
    ]
    if not bad and newest:
        return Verdict(Outcome.COMPLETE, f'Job "{job.id}" is complete')
    if not newest:
        return Verdict(
            Outcome.FAILED, f'Job "{job.id}" has finished, and no allocation of version {version} has run'
        )
    words = [*(line for each in bad[:3] for line in last_words(each)), _logs(job.id)]
    if job.run is None:
        words.append(f"`encamp job retry {shlex.quote(job.id)}` runs only what has failed again.")
    shown = ", ".join(f'"{each.id[:8]}" ({each.client_status})' for each in bad[:5])
    return Verdict(Outcome.FAILED, f'Job "{job.id}" has failed: allocation {shown}', tuple(words))


def with_oom_kills(job: Job, version: int, verdict: Verdict, allocs: Iterable[Allocation]) -> Verdict:
    """The verdict of a batch job that has ended, with the tasks in which a process was killed for lack of memory."""
    lines = [
        f'Task "{clean(name)}" of allocation "{alloc.id[:8]}": a process was killed for lack of memory (OOM)'
        for alloc in allocs
        if alloc.job_version == version
        for name, state in sorted(alloc.task_states.items())
        if state.had_oom_kill
    ]
    if not lines:
        return verdict
    if len(lines) > _OOM_LINES_MAX:
        lines[_OOM_LINES_MAX:] = [f"... and {len(lines) - _OOM_LINES_MAX} more"]
    if verdict.outcome is Outcome.COMPLETE:
        lines.append("The result may be incomplete. With `fail_on_oom = true`, such a task fails.")
    lines.append(
        f"`encamp job failures {shlex.quote(job.parent_id or job.id)}` shows the memory that was used."
    )
    return Verdict(verdict.outcome, verdict.headline, (*verdict.lines, *lines))


def with_abandoned(job: Job, verdict: Verdict, groups: Iterable[GroupWhy]) -> Verdict:
    """The verdict of a batch job that has ended, with the groups that have not run because of their dependencies."""
    lines = [
        clean(f'Group "{each.group}" has not run: {each.abandoned}') for each in groups if each.abandoned
    ]
    if not lines:
        return verdict
    headline = verdict.headline if verdict.lines else f'Job "{job.id}" has failed'
    return Verdict(Outcome.FAILED, headline, (*verdict.lines, *lines[:10]))


def _cut_short(alloc: Allocation) -> bool:
    """True when the servers stopped the allocation before its work was done."""
    return alloc.server_terminal and not did_its_work(alloc)


def _any_failed(alloc: Allocation) -> bool:
    return any(state.failed for state in alloc.task_states.values())


def judge_stopped(job_id: str, allocs: Sequence[Allocation]) -> tuple[int, Verdict | None]:
    """How many allocations still run after a stop, and the verdict when none does."""
    left = sum(not each.client_terminal for each in allocs)
    return left, None if left else Verdict(Outcome.STOPPED, f'Job "{job_id}" has stopped')


def stop_limit_s(job: Job) -> float:
    """The maximum time that a stop may take."""
    return max((group.stop_limit_ns for group in job.task_groups), default=0) / NS_PER_S
