"""The condition of an allocation whose node has stated none, from its task events and services. Pure.

Such a report has only the worst status of each service, so a failure counts unless all its checks tolerate it. Stops
and restarts in progress are not derived: the node states a condition with its next report.
"""

from collections.abc import Mapping, Sequence

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.job import TaskGroup
from daemon.model.monitoring.condition import Cause, Condition, Crash, Phase
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.tasks import REQUESTED, START_FAILURES, EventType, TaskState

#: the worst first.
_CHECK_CAUSES = (Cause.CHECK, Cause.NO_RESPONSE, Cause.UNROUTED_CHECK, Cause.OPTIONAL_CHECK)


def condition_of(alloc: Allocation, group: TaskGroup, services: Sequence[ServiceInstance]) -> Condition:
    """`alloc`: with its task states. `group`: in the version that it runs."""
    names = {task.name for task in group.tasks if task.lifecycle is None}
    tasks = [task for name, task in alloc.task_states.items() if name in names and not task.successful]
    starts = (max(task.started_at_ns, task.last_restart_ns) for task in tasks)
    started_ns = max([alloc.create_time_ns, *starts])
    crash = crash_of(alloc.task_states, group)
    verdict = alloc.deployment_status
    is_judged = verdict is not None and verdict.healthy is not None and verdict.timestamp_ns >= started_ns
    cause = _cause(alloc, group, tasks, services, crash)

    since_ns = started_ns
    if alloc.client_status is ClientStatus.FAILED or cause is Cause.CRASH:
        phase = Phase.FAILING
    elif cause is Cause.NONE:
        phase = Phase.READY
        passes = (service.pass_time_ns for service in services if group.has_checks)
        since_ns = max([started_ns, *passes])
    elif cause is Cause.NO_RESPONSE:
        phase = Phase.STARTING
    else:
        has_passed = any(
            service.pass_time_ns and service.status is not Health.PASSING for service in services
        )
        keeps_crashing = crash is not None and crash.is_repeated
        phase = Phase.FAILING if is_judged or has_passed or keeps_crashing else Phase.STARTING
    return Condition(
        phase=phase,
        since_ns=since_ns,
        cause=cause,
        has_been_ready=alloc.is_healthy or any(task.restarts for task in tasks),
        running_since_ns=started_ns,
        crash=crash,
        message=_verdict_message(alloc),
    )


def rough_condition(alloc: Allocation, services: Sequence[ServiceInstance]) -> Condition:
    """For an allocation without its task states. Log entries are applied with this, so it must never change."""
    if alloc.client_status is ClientStatus.PENDING:
        return Condition(phase=Phase.STARTING, since_ns=alloc.create_time_ns)
    is_ready = not alloc.is_unhealthy and all(service.is_usable for service in services)
    return Condition(phase=Phase.READY if is_ready else Phase.FAILING, since_ns=alloc.create_time_ns)


def crash_of(tasks: Mapping[str, TaskState], group: TaskGroup | None = None) -> Crash | None:
    """The crash that settles last. Without the `group`, only a task that has failed is out of restarts."""
    crashes = [
        _crash(name, task, group)
        for name, task in sorted(tasks.items())
        if task.failed or (task.restarts and not _is_restart_requested(task))
    ]
    return max(crashes, key=lambda crash: crash.settled_at_ns, default=None)


def _crash(name: str, task: TaskState, group: TaskGroup | None) -> Crash:
    end = task.last_end
    is_down = task.failed or task.waits_for_restart
    return Crash(
        task=name,
        message=task.cause.lines[0] if task.cause is not None else "it has not run",
        exit_code=end.exit_code if end is not None else 0,
        signal=end.signal if end is not None else 0,
        is_repeated=task.policy_restarts > 1,
        is_out_of_restarts=bool(task.restarts) and (task.failed or _waits_for_interval(name, task, group)),
        restarted_at_ns=0 if is_down else max(task.last_restart_ns, task.started_at_ns),
    )


def _waits_for_interval(name: str, task: TaskState, group: TaskGroup | None) -> bool:
    if group is None:
        return False
    spec = group.task(name)
    policy = (spec.restart_policy if spec is not None else None) or group.restart_policy
    return policy is not None and policy.mode == "delay" and task.policy_restarts > policy.attempts


def _cause(
    alloc: Allocation,
    group: TaskGroup,
    tasks: list[TaskState],
    services: Sequence[ServiceInstance],
    crash: Crash | None,
) -> Cause:
    is_running = all(task.state is TaskStateName.RUNNING for task in tasks)
    if is_running and alloc.client_status is ClientStatus.RUNNING:
        return _cause_in_services(alloc, group, services)
    if crash is not None and not crash.restarted_at_ns:
        return Cause.CRASH
    if alloc.client_status is ClientStatus.FAILED:
        return Cause.EARLY_EXIT if alloc.began else Cause.NONE
    return Cause.LAUNCH


def _cause_in_services(alloc: Allocation, group: TaskGroup, services: Sequence[ServiceInstance]) -> Cause:
    causes = {_cause_of_service(group, service) for service in services}
    # routed services leave the catalog while a sidecar restarts, whereas those of other tasks stay
    owners = {service.task for service in services}
    is_registered = bool(services) and all(task in owners for task, _, _ in group.routed)
    if group.has_checks and not is_registered:
        causes.add(Cause.CHECK)
    if alloc.awaits_probe and group.needs_first_response:
        causes.add(Cause.NO_RESPONSE)
    return next((cause for cause in _CHECK_CAUSES if cause in causes), Cause.NONE)


def _cause_of_service(group: TaskGroup, instance: ServiceInstance) -> Cause:
    if instance.status in (Health.PASSING, Health.UNCHECKED):
        return Cause.NONE
    owner = group.task(instance.task) or group
    # an interpolated name, an alias or a proxy may belong to any of them
    declared = [service for service in owner.services if service.name == instance.service_name]
    declared = declared or list(owner.services)
    settings = {check.on_update for service in declared for check in service.checks}
    if instance.status is Health.WARNING and "require_healthy" not in settings:
        return Cause.NONE
    if instance.status is Health.FAILING and settings == {"ignore"}:
        return Cause.OPTIONAL_CHECK
    is_unrouted = bool(group.routed) and not any(service.routes for service in declared)
    return Cause.UNROUTED_CHECK if is_unrouted else Cause.CHECK


def _is_restart_requested(task: TaskState) -> bool:
    """Whether a user or a template began the task's present stop or its last restart."""
    has_ended = False
    for event in reversed(task.events):
        if event.type == EventType.RESTART_SIGNALED:
            return REQUESTED in event.details
        if event.type == EventType.SHUTDOWN_DELAY and not has_ended:
            return True
        if event.type in START_FAILURES or (event.type == EventType.STARTED and has_ended):
            return False
        has_ended |= event.type in (EventType.TERMINATED, EventType.RESTARTING)
    return False


def _verdict_message(alloc: Allocation) -> str:
    events = (event for _, task in sorted(alloc.task_states.items()) for event in task.events)
    return next((event.lines[0] for event in events if event.type == EventType.ALLOC_UNHEALTHY), "")
