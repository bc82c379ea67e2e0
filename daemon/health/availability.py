"""The rule of availability: an instance's main tasks run, and its checks pass now. Pure.

Theory: a node's verdict on an allocation's health describes one moment in the past, so it only serves as the proof of
`min_healthy_time`, and only if nothing has happened since. That is true of nearly all instances, which therefore need
no look at their compressed task states. The cost depends on the size of the group, never on that of the cluster.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto

from daemon.health.vacancies import vacant_nodes
from daemon.model.alloc import Allocation
from daemon.model.disruption import Availability, Grant, GroupAvailability
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import MigrateStrategy, UpdateStrategy
from daemon.model.route_changes import successor_groups
from daemon.model.service import Health, ServiceInstance
from daemon.model.tasks import TaskState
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


def slowest_rules(group: TaskGroup) -> UpdateStrategy | MigrateStrategy:
    """The block with the longer `healthy_deadline`."""
    update = group.update or UpdateStrategy()
    if group.migrate is not None and group.migrate.healthy_deadline_ns > update.healthy_deadline_ns:
        return group.migrate
    return update


def group_availability(
    state: State, job: Job, group: TaskGroup, purpose: Purpose, now_ns: int
) -> GroupAvailability:
    """The availability of all instances of a group."""
    allocs = (alloc for alloc in state.alloc_outlines(*job.key) if alloc.task_group == group.name)
    return Assessor(state, job, group, purpose, now_ns).of_group(allocs)


class Assessor:
    """Judges the instances of one group at one moment. Outlines of their allocations are enough."""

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
        self._reads_checks = purpose is not Purpose.UPDATE or self._rules.health_check == "checks"
        if purpose is Purpose.MOVE and group.migrate is not None:
            self._rules = group.migrate
            self._reads_checks = group.migrate.health_check == "checks"
        if purpose is Purpose.HEALTH:
            self._rules = slowest_rules(group)
        # whatever `health_check` says, routes send requests only to instances that pass
        self._is_routed = bool(group.routed)
        self._reads_checks |= self._is_routed
        # for health, the route reports them
        self._hanging = state.hanging_allocs if self._is_routed and purpose is not Purpose.HEALTH else ()
        self._grants = state.grants(job.key)
        self._restarted = state.restarted(job.key)
        #: job version -> whether checks count for its allocations.
        self._is_checked: dict[int, bool] = {}
        #: the names of services whose checks do not count.
        self._overlooked: set[str] = set()

    def of_group(self, allocs: Iterable[Allocation]) -> GroupAvailability:
        """`allocs`: all of the group."""
        allocs = list(allocs)
        availability = self._judge(allocs)
        if self._is_routed and not any(status.is_serving for status in availability.instances.values()):
            # if all fail the check of another service, their routes still have something to lose
            self._overlooked = unrouted_checked_services(self._group)
            availability = self._judge(allocs) if self._overlooked else availability
            self._overlooked = set()
        return availability

    def unavailable(self, allocs: list[Allocation]) -> list[Allocation]:
        """The live allocations whose own tasks or checks keep them from being available."""
        proven = set(self._proven(allocs))
        statuses = (Availability.FAILING, Availability.STARTING, Availability.SETTLING)
        return [alloc for alloc in allocs if alloc.id not in proven and self.of(alloc) in statuses]

    def _judge(self, allocs: list[Allocation]) -> GroupAvailability:
        is_system = self._job.type is JobType.SYSTEM
        instances = dict.fromkeys(self._proven(allocs), Availability.AVAILABLE)
        wanted = self._group.count
        for alloc in allocs:
            if alloc.id in instances:
                continue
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
        )

    def _overdue(self, allocs: list[Allocation], instances: dict[str, Availability]) -> list[str]:
        """The available instances on which planned work must not rely, because their machines may have just failed."""
        overdue = self._state.overdue_nodes
        if not overdue or self._purpose is Purpose.HEALTH:
            return []
        return [
            alloc.id
            for alloc in allocs
            if alloc.node_id in overdue and instances.get(alloc.id) is Availability.AVAILABLE
        ]

    def _handing_over(self, allocs: list[Allocation]) -> tuple[str, ...]:
        # a deployment has its own rule for them, and ends the handover
        if self._purpose is Purpose.UPDATE or len(self._job.task_groups) == 1:
            return ()
        return tuple(alloc.id for alloc in handing_over(self._state, self._job, self._group, allocs))

    def _proven(self, allocs: list[Allocation]) -> list[str]:
        """A shortcut with the same result as `of`: without checks or restarts, a verdict of health stays true."""
        if self._restarted or self._grants or self._hanging or self._group.has_checks:
            return []
        version = self._job.version
        return [
            alloc.id
            for alloc in allocs
            if alloc.is_healthy
            and alloc.job_version == version
            and not (alloc.server_terminal or alloc.is_canary or alloc.desired_transition.migrate)
            and not self._is_absent(alloc.node_id)
        ]

    def _look_up_absence(self, node_id: str) -> bool:
        node = self._state.node(node_id)
        return node is None or node.is_absent or node_id in self._state.unheard_nodes

    def _restarting_ingress(self) -> str:
        """The name of an ingress node whose proxy keeps its last instances, because its agent is restarting."""
        restarting = self._state.restarting_nodes
        # the intersection of two views goes through the smaller one
        ids = restarting.keys() & self._state.routes.settings.approved.keys()
        return min((restarting[node_id] for node_id in ids), default="")

    def of(self, alloc: Allocation) -> Availability:
        """The availability of an allocation that is not terminal."""
        if self._is_absent(alloc.node_id) or alloc.client_status is ClientStatus.UNKNOWN:
            return Availability.SUSPECTED
        # until its stop is carried out, it still serves
        is_marked = alloc.desired_transition.migrate and self._purpose is not Purpose.HEALTH
        if is_marked and (node := self._state.node(alloc.node_id)) is not None:
            is_past_deadline = node.drain_strategy is None and not node.ready
            if is_past_deadline or alloc.desired_transition.is_order:
                return Availability.STOPPING
        passing_since_ns = self._passing_since_ns(alloc)
        is_undisturbed = alloc.id not in self._restarted and alloc.id not in self._grants
        if is_undisturbed and passing_since_ns is not None and _was_healthy_after(alloc, passing_since_ns):
            return Availability.AVAILABLE
        return self._by_tasks(self._state.alloc(alloc.id) or alloc, passing_since_ns)

    def satisfies_dependants(self, alloc: Allocation, *, needs_verdict: bool) -> bool:
        """Whether the instance is healthy for `depends_on`, which accepts warnings once its start is over."""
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

    def _by_tasks(self, alloc: Allocation, passing_since_ns: int | None) -> Availability:
        names = {task.name for task in self._spec(alloc).tasks if task.lifecycle is None}
        tasks = [task for name, task in alloc.task_states.items() if name in names and not task.successful]
        # a grant may never be used, as after a backup that has failed before its pause
        still_serves = (
            self._purpose is Purpose.HEALTH and passing_since_ns is not None and self._runs(alloc, tasks)
        )
        if is_outstanding(self._grants.get(alloc.id), alloc, self._now_ns) and not still_serves:
            return Availability.STOPPING
        if any(task.is_stopping for task in tasks):
            return Availability.STOPPING
        started_ns = max((max(task.started_at_ns, task.last_restart_ns) for task in tasks), default=0)
        started_ns = max(started_ns, alloc.create_time_ns)
        if passing_since_ns is None or not self._runs(alloc, tasks):
            is_starting = self._is_starting(alloc, tasks, started_ns)
            return Availability.STARTING if is_starting else Availability.FAILING
        if self._may_be_in_crash_loop(alloc):
            return Availability.SETTLING
        since_ns = max(started_ns, passing_since_ns)
        if self._now_ns - since_ns >= self._rules.min_healthy_time_ns or _was_healthy_after(alloc, since_ns):
            return Availability.AVAILABLE
        return Availability.SETTLING

    def _may_be_in_crash_loop(self, alloc: Allocation) -> bool:
        """Whether an updated instance has just crashed after its verdict. Each run may outlast `min_healthy_time`."""
        verdict = alloc.deployment_status
        is_updated = self._purpose is Purpose.UPDATE and alloc.job_version == self._job.version
        if not is_updated or verdict is None or not verdict.healthy:
            return False
        # a single crash must not use up the deadline
        limit_ns = self._rules.healthy_deadline_ns // 2
        return any(
            self._now_ns < min(task.restarting_until_ns, task.started_at_ns + limit_ns)
            for task in alloc.task_states.values()
            if task.policy_restarts and task.last_restart_ns > verdict.timestamp_ns
        )

    def _runs(self, alloc: Allocation, tasks: list[TaskState]) -> bool:
        if self._group.once and self._purpose is Purpose.MOVE:
            return False  # a move would repeat its work, so it has until its deadline to complete
        all_run = all(task.state is TaskStateName.RUNNING for task in tasks)
        return all_run and alloc.client_status is ClientStatus.RUNNING

    def _is_starting(self, alloc: Allocation, tasks: list[TaskState], started_ns: int) -> bool:
        """Whether an instance that does not serve may simply be slow."""
        if self._now_ns >= started_ns + self._rules.healthy_deadline_ns:
            return False
        if any(task.is_crashing for task in tasks):
            return False
        verdict = alloc.deployment_status
        if verdict is not None and verdict.healthy is not None and verdict.timestamp_ns >= started_ns:
            return False
        services = self._services(alloc)
        return not any(service.pass_time_ns and not self.passes(alloc, service) for service in services)

    def _passing_since_ns(self, alloc: Allocation) -> int | None:
        """Since when its checks pass; None: they do not; 0: it has none, or the time is not recorded."""
        if alloc.id in self._hanging:
            return None
        if alloc.job_version not in self._is_checked:
            self._is_checked[alloc.job_version] = self._reads_checks and self._spec(alloc).has_checks
        if not self._is_checked[alloc.job_version]:
            return 0
        services = self._services(alloc)
        if not services or not all(self.passes(alloc, service) for service in services):
            return None
        if self._is_routed and not self._has_routed_services(alloc, services):
            return None
        return max(service.pass_time_ns for service in services)

    def _services(self, alloc: Allocation) -> list[ServiceInstance]:
        services = self._state.services.of_alloc(alloc.id)
        return [service for service in services if service.service_name not in self._overlooked]

    def _has_routed_services(self, alloc: Allocation, services: list[ServiceInstance]) -> bool:
        """They leave the catalog while a sidecar restarts, whereas those of other tasks stay."""
        owners = {service.task for service in services}
        return all(task in owners for task, _, _ in self._spec(alloc).routed)

    def passes(self, alloc: Allocation, service: ServiceInstance) -> bool:
        """Whether the status of one of the allocation's services is good enough."""
        if service.status in (Health.PASSING, Health.UNCHECKED):
            return True
        settings = self._on_update(alloc, service)
        if service.status is Health.WARNING:
            return bool(settings & {"ignore_warnings", "ignore"})
        return service.status is Health.FAILING and self._purpose is Purpose.UPDATE and "ignore" in settings

    def _on_update(self, alloc: Allocation, instance: ServiceInstance) -> set[str]:
        """The `on_update` of the checks that may have caused its status. A node reports only the worst one."""
        group = self._spec(alloc)
        owner = group.task(instance.task) or group
        named = [service for service in owner.services if service.name == instance.service_name]
        # an interpolated name, an alias or a proxy may belong to any of them
        return {check.on_update for service in named or owner.services for check in service.checks}

    def _spec(self, alloc: Allocation) -> TaskGroup:
        """The group in the version that the allocation runs."""
        if alloc.job_version == self._job.version:
            return self._group
        version = self._state.job_version(*self._job.key, alloc.job_version) or self._job
        return version.group(alloc.task_group) or self._group


def governing_version(state: State, job: Job, alloc: Allocation) -> Job:
    """The job, or the allocation's version of it if its group only runs until it has handed over its routes."""
    if job.running_group(alloc.task_group) is not None:
        return job
    return state.job_version(*job.key, alloc.job_version) or job


def handing_over(state: State, job: Job, group: TaskGroup, allocs: Sequence[Allocation]) -> list[Allocation]:
    """The group's allocations that still have a route which the job has moved to another group."""
    older = {alloc.job_version for alloc in allocs} - {job.version}
    versions = filter(None, (state.job_version(*job.key, number) for number in older))
    numbers = {old.version for old in versions if successor_groups(old, group.name, job)}
    return [alloc for alloc in allocs if alloc.job_version in numbers]


def absent_nodes(state: State) -> set[str]:
    """The ids of the nodes whose allocations may only seem healthy."""
    return {node.id for node in state.nodes() if node.is_absent}.union(state.unheard_nodes)


def unrouted_checked_services(group: TaskGroup) -> set[str]:
    """The names of the services that have checks, but no route."""
    checked = {service.name for service in group.all_services if service.checks}
    return checked - {service.name for _, service, _ in group.routed}


def is_outstanding(grant: Grant | None, alloc: Allocation, now_ns: int) -> bool:
    """Whether the allocation was allowed to restart, and may do so at any moment."""
    return grant is not None and not grant.is_expired(now_ns) and not grant.is_used(alloc)


def _was_healthy_after(alloc: Allocation, time_ns: int) -> bool:
    verdict = alloc.deployment_status
    return alloc.is_healthy and verdict is not None and verdict.timestamp_ns >= time_ns
