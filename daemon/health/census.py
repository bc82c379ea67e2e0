"""Counts the instances of a service or system group that are wanted, available, and expected soon. Pure.

Theory: an instance that is not available is *expected* until the deadline that was recorded when planned work stopped
it. Every other one is missing, whatever the job's phase. So a failure that nobody has foreseen is an outage too.
"""

from dataclasses import dataclass, field

from daemon.health.availability import Assessor, Purpose
from daemon.health.deadlines import Deadlines
from daemon.health.doubts import why_in_doubt
from daemon.health.migrations import running_migrations
from daemon.health.vacancies import SETTLE_NS, waits_for_volume
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DeploymentStatus, EvalStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring import absence
from daemon.model.monitoring.condition import Phase
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.deployment import Deployment
from daemon.model.runs.completion import stays_complete
from daemon.model.scheduling.disruption import Availability
from daemon.model.summary import GroupSummary
from daemon.state.state import State

_RECHECK_NS = NS_PER_S


@dataclass
class Census:
    """The instances of one group, without canaries."""

    wanted: int = 0
    available: int = 0
    expected: int = 0
    #: allocations for which there is no room, except those that planned work still has time for.
    unplaced: int = 0
    #: the allocations that should serve, but do not.
    failing: list[AllocOutline] = field(default_factory=list)

    @property
    def missing(self) -> int:
        return max(0, self.wanted - self.available - self.expected)

    @property
    def is_down(self) -> bool:
        return self.missing > 0 and not self.available


class GroupCensus:
    """Takes the census of one group at one moment."""

    def __init__(self, state: State, job: Job, group: TaskGroup, deadlines: Deadlines) -> None:
        self._state = state
        self._job = job
        self._group = group
        self._deadlines = deadlines
        self._is_system = job.type is JobType.SYSTEM
        self._counters = state.summary(*job.key).summary.get(group.name) or GroupSummary()
        self._start_limit_ns = absence.start_limit_ns(group)

    def by_counters(self) -> Census | None:
        """A shortcut for the two usual states of a large group, none of whose nodes is in doubt."""
        counters, group = self._counters, self._group
        if self._is_system or counters.queued or counters.unknown:
            return None
        if counters == GroupSummary(starting=group.count) and not self._job.version:
            oldest = next(self._state.alloc_outlines(*self._job.key), None)
            if oldest is not None and self._deadlines.has_passed(
                oldest.create_time_ns + self._start_limit_ns
            ):
                return Census(wanted=group.count)
            return Census(wanted=group.count, expected=group.count)
        is_plain = (
            len(group.tasks) == 1 and not group.has_checks and not (group.update and group.update.canary)
        )
        is_steady = counters.running == group.count and not counters.starting
        if is_plain and is_steady and not self._state.restarting(self._job.key, self._deadlines.now_ns):
            return Census(wanted=group.count, available=group.count)
        return None

    def by_allocations(self, allocs: list[AllocOutline]) -> Census:
        """`allocs`: all of the group's."""
        live = [alloc for alloc in allocs if not alloc.terminal and self._is_instance(alloc)]
        census = Census(unplaced=self.queued())
        self._count_live(census, live)
        vacated = self._vacated(allocs, live)
        unplanned = [alloc for alloc in vacated if not self._is_planned_gap(alloc)]
        planned = len(vacated) - len(unplanned)
        if self._is_system:
            census.wanted = len(live) + max(len(vacated), census.unplaced)
        else:
            completed = sum(stays_complete(self._group, alloc) for alloc in vacated)
            census.wanted = self._group.count - completed
        vacant = max(0, census.wanted - len(live))
        planned = min(planned, vacant)
        census.unplaced = max(0, census.unplaced - planned - sum(map(self._has_time_to_move, live)))
        unexplained = vacant - planned - max(census.unplaced, sum(map(self._is_missed, unplanned)))
        if unexplained > 0 and self._awaits_scheduler(vacated):
            planned += unexplained
        census.expected += planned
        return census

    # ---- the allocations that exist ----

    def _is_instance(self, alloc: AllocOutline) -> bool:
        if not self._is_system:
            return not alloc.is_canary
        # nothing can replace it, and its node has an alert of its own
        node = self._state.node(alloc.node_id)
        return node is not None and not node.lost

    def _count_live(self, census: Census, live: list[AllocOutline]) -> None:
        assessor = Assessor(self._state, self._job, self._group, Purpose.HEALTH, self._deadlines.now_ns)
        changing: list[AllocOutline] = []
        for alloc in live:
            status = assessor.of(alloc)
            if why_in_doubt(self._state, alloc, self._group, self._deadlines):
                census.failing.append(alloc)
            elif status.is_serving:
                census.available += 1
            elif status in (Availability.STARTING, Availability.STOPPING):
                changing.append(alloc)
            else:
                census.failing.append(alloc)
        live_ids = {alloc.id for alloc in live} if changing else ()
        for alloc in changing:
            if alloc.overlaps in live_ids:
                continue  # it fills no gap, so it must not make up for another instance that fails
            if self._is_expected(alloc, assessor, is_group_down=not census.available):
                census.expected += 1
            else:
                census.failing.append(alloc)

    def _is_expected(self, alloc: AllocOutline, assessor: Assessor, *, is_group_down: bool) -> bool:
        """Whether an instance that is stopping or starting is within its deadlines."""
        condition = assessor.condition(alloc)
        deadlines_ns = [absence.excused_until_ns(alloc, condition, self._group)]
        if condition.phase is Phase.STARTING:
            deadlines_ns.append(assessor.starting_since_ns(alloc, condition) + self._start_limit_ns)
        # with `healthy_deadline` alone, a database that hangs after its move would be reported after six minutes
        deadlines_ns.append(absence.stalled_at_ns(alloc, condition, is_urgent=is_group_down))
        return not self._deadlines.has_passed(min(deadlines_ns))

    def _has_time_to_move(self, alloc: AllocOutline) -> bool:
        """It keeps serving while its drain or restart finds no room for it."""
        if not alloc.is_leaving:
            return False
        node = self._state.node(alloc.node_id)
        drain = node.drain_strategy if node else None
        since_ns = drain.started_at_ns if drain else self._state.whole_alloc(alloc).modify_time_ns
        return not self._deadlines.has_passed(since_ns + self._group.stop_limit_ns + self._start_limit_ns)

    # ---- those that do not ----

    def queued(self) -> int:
        # an evaluation that was cancelled or has placed nothing may leave the counter behind
        evals = self._state.evals_by_job(*self._job.key) if self._counters.queued else ()
        is_waiting = any(each.status in (EvalStatus.BLOCKED, EvalStatus.PENDING) for each in evals)
        return self._counters.queued if is_waiting else 0

    def _vacated(self, allocs: list[AllocOutline], live: list[AllocOutline]) -> list[Allocation]:
        """The last allocation of each index, or of each node of a system group, that has no live one."""
        if not self._is_system and len(live) >= self._group.count:
            return []
        ended = [
            self._state.whole_alloc(alloc) for alloc in allocs if alloc.terminal and self._is_instance(alloc)
        ]
        if not ended:
            return []
        ended.sort(key=lambda alloc: alloc.create_index)
        if self._is_system:
            by_node = {alloc.node_id: alloc for alloc in ended}
            occupied = {alloc.node_id for alloc in live}
            vacated = (alloc for node_id, alloc in by_node.items() if node_id not in occupied)
            return list(filter(self._should_return, vacated))
        by_index = {alloc.index: alloc for alloc in ended}
        taken = {self._state.whole_alloc(alloc).index for alloc in live}
        return [
            alloc for index, alloc in by_index.items() if index < self._group.count and index not in taken
        ]

    def _should_return(self, alloc: Allocation) -> bool:
        """Whether the node of a system group's allocation is still meant to run one."""
        node = self._state.node(alloc.node_id)
        if node is None or not node.serving or alloc.job_spec_index != self._job.job_modify_index:
            return False
        return alloc.awaits_volume or (
            alloc.client_status is ClientStatus.FAILED and not alloc.server_terminal
        )

    def _is_planned_gap(self, alloc: Allocation) -> bool:
        """Whether its replacement waits for its end, or for the volume operation that has stopped it."""
        deadline_ns = alloc.stop.until_ns if alloc.stop is not None else 0
        if self._deadlines.has_passed(deadline_ns):
            return False
        if why_in_doubt(self._state, alloc, self._group, self._deadlines):
            return False
        if not alloc.client_terminal:
            return True
        self._deadlines.check_again_in(_RECHECK_NS)
        if waits_for_volume(self._state, self._job, self._group, alloc, self._deadlines.now_ns):
            return True
        # until the scheduler has seen the volume's new place, a drain's earlier failure to place it says nothing
        evals = self._state.evals_by_job(*self._job.key)
        return alloc.awaits_volume and any(each.status is EvalStatus.PENDING for each in evals)

    def _is_missed(self, alloc: Allocation) -> bool:
        """Whether it has failed, or had to leave and should have a replacement by now, whatever that waits for."""
        if alloc.client_status in (ClientStatus.FAILED, ClientStatus.LOST) or alloc.preempted_by_allocation:
            return True
        return alloc.awaits_replacement and self._deadlines.has_passed(alloc.modify_time_ns + SETTLE_NS)

    def _awaits_scheduler(self, vacated: list[Allocation]) -> bool:
        """Whether instances may still be waiting for an evaluation, for their deployment, or for `depends_on`."""
        deployment = self._state.latest_deployment(*self._job.key)
        is_current = deployment is not None and deployment.job_version == self._job.version
        if deployment is not None and is_current and deployment.status is DeploymentStatus.FAILED:
            return False
        limit_ns = self._start_limit_ns
        if self._job.has_dependencies:
            limit_ns = max(limit_ns, (self._group.update or UpdateStrategy()).progress_deadline_ns)
        has_work = any(not each.terminal for each in self._state.evals_by_job(*self._job.key))
        if not has_work and not (deployment is not None and deployment.active):
            limit_ns = SETTLE_NS
        since_ns = max([self._job.submit_time_ns, *(alloc.modify_time_ns for alloc in vacated)])
        if deployment is not None and is_current and deployment.active and self._job.has_migrations:
            since_ns = max(since_ns, self._migrated_until_ns(deployment))
        return not self._deadlines.has_passed(since_ns + limit_ns)

    def _migrated_until_ns(self, deployment: Deployment) -> int:
        """The wait for a migration has no deadline, and an alert of its own. 0: the group does not wait."""
        progress = deployment.task_groups.get(self._group.name)
        if progress is None or not progress.waiting:
            return 0
        if running_migrations(self._state, self._job, self._deadlines.now_ns):
            return self._deadlines.now_ns
        return deployment.modify_time_ns
