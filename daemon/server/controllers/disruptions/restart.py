"""Decides the steps of `job restart`: which allocations form the next batch, and when each is back. Pure.

Theory: failed allocations that lack a replacement get one now, whatever their reschedule delay. That stops nothing, so
they come first, and all at once.
"""

import base64
import shlex
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from daemon.api.restarts import JobRestartRequest
from daemon.health.availability import Assessor, Purpose, group_availability
from daemon.health.budget import Budget
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.base import Wire, decode, encode
from daemon.model.enums import ClientStatus, EvalStatus, JobType
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.start_order import starts_while_stopping
from daemon.model.releases.stop_order import is_slow_worker
from daemon.model.restart import ALL_AT_ONCE, has_restarted, read_batch_size, to_restart
from daemon.model.runs.job_kinds import is_system
from daemon.model.scheduling.disruption import Availability, Grant
from daemon.scheduler.reconcile import reschedule
from daemon.server.controllers.disruptions.waits import restarting_agent
from daemon.state.kept_by_data import has_closed_home
from daemon.state.state import State


class Member(Wire, frozen=True, kw_only=True):
    """An allocation of the current batch."""

    alloc_id: str
    grant: Grant
    was_failing: bool = False


class Progress(Wire, frozen=True, kw_only=True):
    """What a cursor contains. A client could forge it, so its ids count only if they belong to the job."""

    total: int
    remaining: tuple[str, ...] = ()
    batch: tuple[Member, ...] = ()

    @property
    def cursor(self) -> str:
        return base64.b64encode(encode(self)).decode() if self.remaining or self.batch else ""


def progress_of(state: State, job: Job, request: JobRestartRequest) -> Progress:
    """The progress in the request's cursor or, without one, that of a new restart. Raises: InvalidInput."""
    if request.task and request.all_tasks:
        raise InvalidInput("-task and -all-tasks are mutually exclusive")
    if not request.cursor:
        failed = [
            alloc
            for alloc in _unreplaced(state, job)
            if not request.task or _has_task(job, alloc, request.task)
        ]
        allocs = to_restart(job.id, state.allocs_by_job(*job.key, brief=True), request.group, failed)
        group_names = {alloc.task_group for alloc in allocs}
        groups = [group for group in job.task_groups if group.name in group_names]
        tasks = sorted({task.name for group in groups for task in group.tasks})
        if request.task and request.task not in tasks and not request.reschedule:
            raise InvalidInput(
                f'job "{job.id}" has no task {request.task!r} to restart (it has: {", ".join(tasks)})'
            )
        return Progress(total=len(allocs), remaining=tuple(alloc.id for alloc in allocs))
    try:
        return decode(base64.b64decode(request.cursor, validate=True), Progress)
    except ValueError, InvalidInput:
        raise InvalidInput(
            "the cursor is not that of an earlier answer; omit it to begin a new restart"
        ) from None


def _has_task(job: Job, alloc: Allocation, name: str) -> bool:
    group = job.group(alloc.task_group)
    return group is not None and any(task.name == name for task in group.tasks)


def _unreplaced(state: State, job: Job) -> list[Allocation]:
    """The failed allocations that a restart replaces."""
    allocs = list(state.allocs_by_job(*job.key, brief=True))
    if is_system(job):
        # a replacement is not linked to its predecessor
        by_age = sorted(allocs, key=lambda alloc: alloc.create_index)
        allocs = list({(alloc.node_id, alloc.task_group): alloc for alloc in by_age}.values())
    failed = (alloc for alloc in allocs if alloc.client_status is ClientStatus.FAILED)
    return [alloc for alloc in failed if _may_replace(state, job, alloc)]


def _may_replace(state: State, job: Job, failed: Allocation) -> bool:
    group = job.group(failed.task_group)
    if group is None or failed.server_terminal or failed.next_allocation:
        return False
    if any(task.ended_agent for task in failed.task_states.values()):
        return False
    followup = state.eval(failed.followup_eval_id) if failed.followup_eval_id else None
    if followup is not None and not followup.terminal:
        return True
    # A service also gets an attempt that its policy or its failed deployment denies it.
    # Work that has failed for good does not: running it again is more than a restart.
    return not job.ends(group) and reschedule.enabled(group.reschedule_policy)


class NextBatch(NamedTuple):
    """`remaining`: the ids for later batches. `blocked`: the groups that the disruption budget holds up."""

    members: list[tuple[Allocation, Member]]
    remaining: tuple[str, ...]
    blocked: list[str]


@dataclass
class BatchStatus:
    """See `JobRestartResponse`."""

    pending: list[Member] = field(default_factory=list)
    finished: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    failure: str = ""


@dataclass
class Restart:
    """One restart at one moment."""

    state: State
    job: Job
    request: JobRestartRequest
    progress: Progress
    now_ns: int

    def replacements(self) -> list[Member]:
        """The failed ones among the remaining allocations."""
        remaining = set(self.progress.remaining)
        failed = (alloc for alloc in _unreplaced(self.state, self.job) if alloc.id in remaining)
        return [Member(alloc_id=alloc.id, grant=Grant.of(alloc, self.now_ns)) for alloc in failed]

    def next_batch(self, budget_of: Callable[[Job, TaskGroup], Budget]) -> NextBatch:
        """Choose the allocations to restart next. Those replaced meanwhile are dropped. Raises: InvalidInput."""
        size = read_batch_size(self.request.batch_size, self.progress.total)
        by_group: defaultdict[str, list[Allocation]] = defaultdict(list)
        for alloc in self.state.allocs_by_id(list(self.progress.remaining)):
            if alloc is not None and self._is_own(alloc) and not alloc.terminal:
                by_group[alloc.task_group].append(alloc)
        members: list[tuple[Allocation, Member]] = []
        remaining: list[str] = []
        blocked = []
        for name, allocs in by_group.items():
            # a removed group stops by itself when it has handed over its routes
            if (group := self.job.running_group(name)) is None:
                continue
            chosen = []
            if room := size - len(members):
                budget = budget_of(self.job, group)
                reachable = [alloc for alloc in allocs if not restarting_agent(self.state, alloc)]
                chosen = self._choose(budget, budget.ordered(reachable)[:room], size)
                is_only_settling = budget.counts[Availability.SETTLING] > 0 and not budget.absent_ingress
                if not chosen and not is_only_settling:
                    blocked.append(name)
            members += chosen
            taken = {alloc.id for alloc, _ in chosen}
            remaining += [alloc.id for alloc in allocs if alloc.id not in taken]
        return NextBatch(members, tuple(remaining), blocked)

    def _choose(self, budget: Budget, wanted: list[Allocation], size: int) -> list[tuple[Allocation, Member]]:
        """Those of the wanted allocations that the budget lets restart now."""
        failing = {alloc.id for alloc in wanted if budget.status(alloc) is Availability.FAILING}
        chosen = wanted if self.request.batch_size == ALL_AT_ONCE else budget.reserve(wanted, size)
        if len(chosen) < len(wanted) and budget.counts[Availability.SETTLING]:
            return []  # in a moment, the budget allows a larger batch
        members = []
        for outline in chosen:
            alloc = self.state.alloc(outline.id)
            if alloc is None:
                continue
            grant = Grant.of(alloc, self.now_ns)
            members.append((alloc, Member(alloc_id=alloc.id, grant=grant, was_failing=alloc.id in failing)))
        return members

    def replaces(self, alloc: Allocation) -> bool:
        """In place, a slow worker's queue would stand until its last job has ended."""
        group = self.job.group(alloc.task_group)
        if self.request.reschedule or group is None:
            return self.request.reschedule
        node = self.state.node(alloc.node_id)
        if node is None or not (node.ready or has_closed_home(self.state, self.job, alloc, self.now_ns)):
            return False  # no other node may suit its successor
        is_whole = not self.request.task or len(group.tasks) == 1
        return is_whole and is_slow_worker(self.job, group) and starts_while_stopping(group, group)

    def transition(self, member: Member) -> DesiredTransition:
        """The mark with which the scheduler replaces an allocation of the batch."""
        is_paced = self.request.batch_size != ALL_AT_ONCE and not member.was_failing
        return DesiredTransition(
            migrate=True,
            by_user=True,
            batch_size=read_batch_size(self.request.batch_size, self.progress.total) if is_paced else 0,
        )

    def batch_status(self) -> BatchStatus:
        """Sort the members of the current batch into pending, finished and failed ones."""
        status = BatchStatus()
        for member in self.progress.batch:
            alloc = self._successor(member.alloc_id)
            if alloc is None:
                continue
            short = alloc.id[:8]
            if alloc.id == member.alloc_id and alloc.desired_transition.force_reschedule:
                if self._is_being_evaluated():
                    status.pending.append(member)
                else:
                    why = f"encamp job why {shlex.quote(self.job.id)}"
                    status.failure = f"allocation {short} cannot be replaced yet; `{why}` says why"
            elif alloc.client_status is ClientStatus.FAILED and not member.was_failing:
                status.failure = (
                    f"allocation {short} has failed after the restart; see `encamp alloc status {short}`"
                )
            elif not self._is_back(member, alloc):
                status.pending.append(member)
            elif member.was_failing:
                status.finished.append(alloc.id)
                status.warnings.append(
                    f"{alloc.name} was failing before the restart, which therefore does not wait for its checks; "
                    f"see `encamp alloc status {short}`"
                )
            elif not alloc.terminal:
                status.finished.append(alloc.id)
        return status

    def _is_being_evaluated(self) -> bool:
        evals = self.state.evals_by_job(*self.job.key)
        due = (evaluation for evaluation in evals if evaluation.wait_until_ns <= self.now_ns)
        return any(evaluation.status is EvalStatus.PENDING for evaluation in due)

    def _is_back(self, member: Member, alloc: Allocation) -> bool:
        """Whether there is nothing left to wait for."""
        group = self.job.group(alloc.task_group)
        if group is None:
            return True
        if alloc.terminal and self.job.type is JobType.SYSTEM:
            node = self.state.node(alloc.node_id)
            return node is None or not node.ready or not alloc.awaits_replacement
        if alloc.terminal:
            return alloc.index >= group.count or not alloc.awaits_replacement or self._is_given_up(alloc)
        if alloc.id == member.alloc_id:
            has_started = not self.request.reschedule and has_restarted(
                alloc, member.grant, self.request.task
            )
        else:
            has_started = alloc.client_status is ClientStatus.RUNNING
        if not has_started:
            return False
        return member.was_failing or self._is_serving(group, alloc)

    def _is_serving(self, group: TaskGroup, alloc: Allocation) -> bool:
        if group.routed and not alloc.is_canary:
            # whether the checks of its other services count depends on the other instances
            availability = group_availability(self.state, self.job, group, Purpose.RESTART, self.now_ns)
            return availability.instances[alloc.id].is_serving
        return Assessor(self.state, self.job, group, Purpose.RESTART, self.now_ns).of(alloc).is_serving

    def _is_given_up(self, alloc: Allocation) -> bool:
        """Whether it is a start-first replacement that stopped before it took over, and so gets no successor."""
        old = self.state.alloc(alloc.overlaps) if alloc.overlaps else None
        return old is not None and old.next_allocation != alloc.id

    def _successor(self, alloc_id: str) -> Allocation | None:
        """The allocation itself, or the last one that has replaced it."""
        alloc = self.state.alloc(alloc_id)
        while alloc is not None and alloc.next_allocation:
            alloc = self.state.alloc(alloc.next_allocation)
        if alloc is None or not self._is_own(alloc):
            return None
        if alloc.terminal and is_system(self.job):
            # its replacement is not linked to it
            on_node = filter(self._is_own, self.state.allocs_by_node(alloc.node_id))
            same = (other for other in on_node if other.task_group == alloc.task_group)
            return max(same, key=lambda other: other.create_index, default=alloc)
        return alloc

    def _is_own(self, alloc: Allocation) -> bool:
        return (alloc.namespace, alloc.job_id) == self.job.key
