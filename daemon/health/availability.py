"""The rule of availability: an instance is ready, on a node that is heard. Pure.

Theory: the node states whether an instance is ready, and why not. Each kind of operation tolerates other causes, and
has its own `min_healthy_time`. The cost depends on the size of the group, never on that of the cluster.
"""

from collections.abc import Iterable, Sequence
from enum import Enum, auto

from daemon.health.conditions import condition_of
from daemon.health.vacancies import vacant_nodes
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import CHECK_CAUSES, CRASH_SETTLE_NS, Cause, Condition, Phase
from daemon.model.monitoring.health import slowest_rules
from daemon.model.networking.route_changes import successor_groups
from daemon.model.networking.service import Health
from daemon.model.policies import MigrateStrategy, UpdateStrategy
from daemon.model.releases.migrations import has_healthy_deadline
from daemon.model.scheduling.disruption import Availability, Grant, GroupAvailability
from daemon.model.scheduling.stops import StopReason
from daemon.model.storage.database import Activity
from daemon.state.state import State


class Purpose(Enum):
    """The kind of operation that asks. It selects the block of the job file whose settings apply."""

    #: deployments, scaling and `depends_on`. Only these ignore the failures of a check with `on_update = "ignore"`.
    UPDATE = auto()
    #: drains, rebalancing, and moves and backups of volumes.
    MOVE = auto()
    RESTART = auto()
    #: health and alerts, for which any operation may have started an instance.
    HEALTH = auto()


def group_availability(
    state: State, job: Job, group: TaskGroup, purpose: Purpose, now_ns: int
) -> GroupAvailability:
    """The availability of all instances of a group."""
    allocs = (alloc for alloc in state.alloc_outlines(*job.key) if alloc.task_group == group.name)
    return Assessor(state, job, group, purpose, now_ns).of_group(allocs)


class Assessor:
    """Judges the instances of one group at one moment."""

    def __init__(
        self,
        state: State,
        job: Job,
        group: TaskGroup,
        purpose: Purpose,
        now_ns: int,
        absent: set[str] | None = None,
    ) -> None:
        """`absent`: from `absent_nodes`, for a caller that judges the whole cluster."""
        self._state = state
        self._is_absent = self._look_up_absence if absent is None else absent.__contains__
        self._job = job
        self._group = group
        self._purpose = purpose
        self._now_ns = now_ns
        self._rules: UpdateStrategy | MigrateStrategy = group.update or UpdateStrategy()
        reads_checks = purpose is not Purpose.UPDATE or self._rules.health_check == "checks"
        if purpose is Purpose.MOVE and group.migrate is not None:
            self._rules = group.migrate
            reads_checks = group.migrate.health_check == "checks"
        if purpose is Purpose.HEALTH:
            self._rules = slowest_rules(group)
        self._is_routed = bool(group.routed)
        #: the causes with which an instance counts as serving.
        self._tolerated: frozenset[Cause] = frozenset()
        # whatever `health_check` says, routes send requests only to instances that pass
        if not (reads_checks or self._is_routed):
            self._tolerated = CHECK_CAUSES
        elif purpose is Purpose.UPDATE:
            self._tolerated = frozenset({Cause.OPTIONAL_CHECK})
        # health goes by what an instance does now, and its route reports one that hangs
        is_planning = purpose is not Purpose.HEALTH
        self._hanging = state.hanging_allocs if self._is_routed and is_planning else ()
        self._grants = state.grants(job.key) if is_planning else {}
        self._database = state.databases.get(job, group) if group.postgres is not None else None

    def of_group(self, allocs: Iterable[AllocOutline]) -> GroupAvailability:
        """`allocs`: all of the group."""
        allocs = list(allocs)
        availability = self._judge(allocs)
        if self._is_routed and not any(status.is_serving for status in availability.instances.values()):
            # if all fail the check of another service, their routes still have something to lose
            tolerated = self._tolerated
            self._tolerated |= {Cause.UNROUTED_CHECK}
            availability = self._judge(allocs)
            self._tolerated = tolerated
        return availability

    def unavailable[A: AllocOutline](self, allocs: list[A]) -> list[A]:
        """The live allocations whose own tasks or checks keep them from being available."""
        statuses = (Availability.FAILING, Availability.STARTING, Availability.SETTLING)
        return [alloc for alloc in allocs if self.of(alloc) in statuses]

    def _judge(self, allocs: list[AllocOutline]) -> GroupAvailability:
        is_system = self._job.type is JobType.SYSTEM
        instances: dict[str, Availability] = {}
        wanted = self._group.count
        for alloc in allocs:
            if alloc.terminal:
                has_completed = alloc.client_status is ClientStatus.COMPLETE and not alloc.server_terminal
                if has_completed and (self._group.may_complete or self._group.once):
                    wanted -= 1
            # the canaries of a system job replace instances, whereas others get no traffic
            elif is_system or not alloc.is_canary:
                instances[alloc.id] = self.of(alloc)
        if is_system:
            # nothing can replace an instance on a silent node
            wanted = sum(status is not Availability.SUSPECTED for status in instances.values())
            wanted += len(vacant_nodes(self._state, self._job, self._group, allocs, self._now_ns))
        # most of these nodes are only late, so their instances keep the protection of those that serve
        instances |= dict.fromkeys(self._overdue(allocs, instances), Availability.SETTLING)
        absent_ingress = self._restarting_ingress() if self._is_routed else ""
        if absent_ingress:
            instances |= {
                key: Availability.SETTLING for key, status in instances.items() if status.is_serving
            }
        return GroupAvailability(
            wanted=wanted,
            instances=instances,
            absent_ingress=absent_ingress,
            handing_over=self._handing_over(allocs),
            primary=self._primary(allocs),
        )

    def _primary(self, allocs: list[AllocOutline]) -> str:
        if self._database is None:
            return ""
        living = (alloc for alloc in allocs if not alloc.terminal)
        return next((alloc.id for alloc in living if not self._state.databases.is_standby(alloc)), "")

    def _overdue(self, allocs: list[AllocOutline], instances: dict[str, Availability]) -> list[str]:
        """The available instances on which planned work must not rely, because their machines may have just failed."""
        overdue = self._state.overdue_nodes
        if not overdue or self._purpose is Purpose.HEALTH:
            return []
        return [
            alloc.id
            for alloc in allocs
            if alloc.node_id in overdue and instances.get(alloc.id) is Availability.AVAILABLE
        ]

    def _handing_over(self, allocs: list[AllocOutline]) -> tuple[str, ...]:
        # a deployment has its own rule for them, and ends the handover
        if self._purpose is Purpose.UPDATE or len(self._job.task_groups) == 1:
            return ()
        return tuple(alloc.id for alloc in handing_over(self._state, self._job, self._group, allocs))

    def _look_up_absence(self, node_id: str) -> bool:
        node = self._state.node(node_id)
        return node is None or node.is_absent or node_id in self._state.unheard_nodes

    def _restarting_ingress(self) -> str:
        """The name of an ingress node whose proxy keeps its last instances, because its agent is restarting."""
        restarting = self._state.restarting_nodes
        # the intersection of two views goes through the smaller one
        ids = restarting.keys() & self._state.routes.settings.approved.keys()
        return min((restarting[node_id] for node_id in ids), default="")

    def of(self, alloc: AllocOutline) -> Availability:
        """The availability of an allocation that is not terminal."""
        status = self._of_tasks(alloc)
        if self._group.postgres is None or not status.is_serving:
            return status
        if self._spec(alloc).postgres is None:
            # there can be no standby before it is replaced
            return Availability.FAILING if self._purpose is Purpose.UPDATE else status
        return status if self._takes_part(alloc) else Availability.STARTING

    def _takes_part(self, alloc: AllocOutline) -> bool:
        """Whether it is the database's primary, or follows that while one of the standbys could take over."""
        if self._database is None:
            return False
        store = self._database.store
        activity = store.activity(self._state.databases.member_of(self._database, alloc))
        return activity is Activity.WRITING or (activity is Activity.STREAMING and bool(store.successors))

    def _of_tasks(self, alloc: AllocOutline) -> Availability:
        if self._is_absent(alloc.node_id) or alloc.client_status is ClientStatus.UNKNOWN:
            return Availability.SUSPECTED
        # until its stop is carried out, it still serves
        is_marked = alloc.desired_transition.migrate and self._purpose is not Purpose.HEALTH
        if is_marked and (node := self._state.node(alloc.node_id)) is not None:
            is_past_deadline = node.drain_strategy is None and not node.ready
            if is_past_deadline or alloc.desired_transition.is_order:
                return Availability.STOPPING
        condition = self.condition(alloc)
        if condition.phase is Phase.STOPPING or (alloc.id in self._grants and self._may_restart(alloc)):
            return Availability.STOPPING
        since_ns = self._serving_since_ns(alloc, condition)
        if since_ns is None:
            return Availability.STARTING if self._is_starting(alloc, condition) else Availability.FAILING
        if self._may_crash_again(alloc, condition, since_ns):
            return Availability.SETTLING
        if self._now_ns - since_ns >= self._rules.min_healthy_time_ns or _was_healthy_after(alloc, since_ns):
            return Availability.AVAILABLE
        return Availability.SETTLING

    def condition(self, alloc: AllocOutline) -> Condition:
        return alloc.condition or condition_of(self._state, alloc, self._spec(alloc))

    def satisfies_dependants(self, alloc: AllocOutline, *, needs_verdict: bool) -> bool:
        """Whether the instance is healthy for `depends_on`, which accepts warnings once its start is over."""
        if self._job.rehearsal is not None:
            return alloc.is_healthy  # a copy registers no services
        services = self._state.services.offered(alloc.id)
        if not all(service.is_usable for service in services):
            return False
        if self._group.has_checks and not services:
            return False
        # a script check that exits with 1 only warns, as most do while their program starts
        has_warning = any(service.status is Health.WARNING for service in services)
        if has_warning and self.of(alloc) is Availability.STARTING:
            return False
        if alloc.is_unhealthy:
            return self.of(alloc) is Availability.AVAILABLE
        return alloc.is_healthy or not needs_verdict

    def _may_restart(self, alloc: AllocOutline) -> bool:
        return is_outstanding(self._grants[alloc.id], self._state.whole_alloc(alloc), self._now_ns)

    def _may_crash_again(self, alloc: AllocOutline, condition: Condition, serving_since_ns: int) -> bool:
        """Whether an updated instance has just crashed. Each run of a crash loop may outlast `min_healthy_time`."""
        if self._purpose is not Purpose.UPDATE or alloc.job_version != self._job.version:
            return False
        if condition.crash is not None:
            return self._now_ns < condition.crash.settled_at_ns
        stop = alloc.predecessor_stop
        replaces_failed = stop is not None and stop.reason is StopReason.RESCHEDULE
        return replaces_failed and self._now_ns < serving_since_ns + CRASH_SETTLE_NS

    def _serving_since_ns(self, alloc: AllocOutline, condition: Condition) -> int | None:
        """None: it does not serve."""
        if alloc.id in self._hanging:
            return None
        if self._group.once and self._purpose is Purpose.MOVE:
            return None  # a move would repeat its work, so it has until its deadline to complete
        if condition.phase is Phase.READY:
            return condition.since_ns
        return condition.running_since_ns if condition.cause in self._tolerated else None

    def _is_starting(self, alloc: AllocOutline, condition: Condition) -> bool:
        """Whether an instance that does not serve may simply be slow."""
        if condition.phase is Phase.FAILING or alloc.id in self._hanging:
            return False
        if self._group.once and not has_healthy_deadline(self._group):
            return True
        return self._now_ns < self.starting_since_ns(alloc, condition) + self._rules.healthy_deadline_ns

    def starting_since_ns(self, alloc: AllocOutline, condition: Condition) -> int:
        """The grace period of its predecessor does not count, unless a route lacks an instance meanwhile."""
        stop = alloc.predecessor_stop
        if stop is None or self._is_routed or condition.cause is not Cause.LAUNCH:
            return condition.since_ns
        old = self._state.alloc(alloc.previous_allocation)
        if old is None:
            return condition.since_ns
        ended_ns = old.modify_time_ns if old.client_terminal else stop.until_ns
        return max(condition.since_ns, min(ended_ns, stop.until_ns))

    def _spec(self, alloc: AllocOutline) -> TaskGroup:
        """The group in the version that the allocation runs."""
        if alloc.job_version == self._job.version:
            return self._group
        version = self._state.job_version(*self._job.key, alloc.job_version) or self._job
        return version.group(alloc.task_group) or self._group


def governing_version(state: State, job: Job, alloc: AllocOutline) -> Job:
    """The job, or the allocation's version of it if its group only runs until it has handed over its routes."""
    if job.running_group(alloc.task_group) is not None:
        return job
    return state.job_version(*job.key, alloc.job_version) or job


def handing_over[A: AllocOutline](state: State, job: Job, group: TaskGroup, allocs: Sequence[A]) -> list[A]:
    """The group's allocations that still have a route which the job has moved to another group."""
    older = {alloc.job_version for alloc in allocs} - {job.version}
    versions = filter(None, (state.job_version(*job.key, number) for number in older))
    numbers = {old.version for old in versions if successor_groups(old, group.name, job)}
    return [alloc for alloc in allocs if alloc.job_version in numbers]


def absent_nodes(state: State) -> set[str]:
    """The ids of the nodes whose allocations may only seem healthy."""
    return {node.id for node in state.nodes() if node.is_absent}.union(state.unheard_nodes)


def is_outstanding(grant: Grant | None, alloc: Allocation, now_ns: int) -> bool:
    """Whether the allocation was allowed to restart, and may do so at any moment."""
    return grant is not None and not grant.is_expired(now_ns) and not grant.is_used(alloc)


def _was_healthy_after(alloc: AllocOutline, time_ns: int) -> bool:
    verdict = alloc.deployment_status
    return alloc.is_healthy and verdict is not None and verdict.timestamp_ns >= time_ns
