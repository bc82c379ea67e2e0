"""The part of a job that the cores need: specs of an allocation and its tasks, with the rules of lifecycle hooks. Pure.

Theory: a task without a lifecycle block is a main task. Prestart tasks come before the main tasks: sidecars must be
running, all others must have ended successfully. Poststart tasks start when all main tasks have started. Poststop tasks
start when everything else has ended. A sidecar runs as long as the main tasks.
"""

from enum import StrEnum

import msgspec

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.job import KILL_TIMEOUT_MAX_S, Job, Task, TaskGroup
from daemon.model.monitoring.absence import absence_limit_ns
from daemon.model.monitoring.health import health_rules
from daemon.model.networking.route import ROUTE_DELAY_NS
from daemon.model.policies import RestartPolicy
from daemon.model.releases.migrations import has_healthy_deadline


class Role(StrEnum):
    """When a task runs."""

    MAIN = "main"
    PRESTART = "prestart"
    PRESTART_SIDECAR = "prestart sidecar"
    POSTSTART = "poststart"
    POSTSTART_SIDECAR = "poststart sidecar"
    POSTSTOP = "poststop"


SIDECARS = frozenset({Role.PRESTART_SIDECAR, Role.POSTSTART_SIDECAR})
#: below the default `healthy_deadline`, after which a pause is reported as an outage.
PAUSE_TIMEOUT_NS = 240 * NS_PER_S


class TaskSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One task, with the fields that its core needs."""

    name: str
    role: Role = Role.MAIN
    leader: bool = False
    #: it starts when the checks of the main tasks pass.
    waits_for_checks: bool = False
    policy: RestartPolicy = RestartPolicy()
    #: the task shall run for ever: it also restarts after a successful end.
    on_success: bool = True
    #: it belongs to a service or a migration, so every replacement runs it again.
    is_repeatable: bool = False
    #: it belongs to a service whose failed allocations are always replaced.
    is_rescheduled: bool = False
    #: "": the driver's default.
    kill_signal: str = ""
    kill_timeout_ns: int = 5_000_000_000
    #: the job asks for a longer kill timeout than the node allows.
    is_kill_timeout_capped: bool = False
    #: how long a pause waits for it while it keeps working; 0: it has no data to save.
    pause_timeout_ns: int = 0
    shutdown_delay_ns: int = 0
    #: how long its `pre_stop` command may run; 0: it has none.
    pre_stop_ns: int = 0
    #: its own routes have the default delay. The group's delay replaces that, since requests may need the other tasks.
    leaves_with_group: bool = False
    #: its restart takes the allocation off its routes first.
    serves_routes: bool = False
    has_own_routes: bool = False
    fail_on_oom: bool = False
    #: a restart reuses its container.
    keeps_container: bool = False


class HealthSpec(msgspec.Struct, frozen=True, kw_only=True):
    """When an allocation counts as healthy."""

    min_healthy_ns: int
    deadline_ns: int
    #: the checks of its services must be good, too.
    needs_checks: bool = False
    #: it is healthy when it has completed, and not while it runs.
    must_complete: bool = False
    #: the deadline applies only until its tasks have started.
    may_run_long: bool = False
    #: it is healthy in both cases.
    may_complete: bool = False
    #: clients expect it to run, so it fails if it completes before it was healthy.
    must_serve: bool = False


class AllocSpec(msgspec.Struct, frozen=True, kw_only=True):
    """An allocation, with the fields that its core needs."""

    alloc_id: str
    tasks: tuple[TaskSpec, ...]
    deployment_id: str = ""
    shutdown_delay_ns: int = 0
    #: the shutdown delay lasts until the open requests of its routes have ended.
    drains_requests: bool = False
    #: it has routes, and other instances can serve them.
    shares_routes: bool = False
    #: 0: no limit; otherwise counted from the moment when the node received the allocation.
    max_run_ns: int = 0
    #: the limit is counted from the last start of a main task, because preparing a workspace may take long.
    has_workspace: bool = False
    has_checks: bool = False
    #: its condition says what speaks against its release.
    has_probation: bool = False
    #: it is not ready before it has responded to an ingress node.
    awaits_response: bool = False
    #: how long a restart on purpose may keep it away.
    absence_limit_ns: int = 0
    #: None: health is not judged.
    health: HealthSpec | None = None


def role_of(task: Task) -> Role:
    """The role that a task's lifecycle block gives it."""
    if task.lifecycle is None:
        return Role.MAIN
    match (task.lifecycle.hook, task.lifecycle.sidecar):
        case ("prestart", sidecar):
            return Role.PRESTART_SIDECAR if sidecar else Role.PRESTART
        case ("poststart", sidecar):
            return Role.POSTSTART_SIDECAR if sidecar else Role.POSTSTART
        case _:
            return Role.POSTSTOP


def runs_for_ever(job: Job, group: TaskGroup, role: Role) -> bool:
    """Whether such a task shall run for ever, and restarts after a successful end."""
    if role in SIDECARS:
        return True
    return role == Role.MAIN and _is_service(job, group) and not group.may_complete


def may_end_for_good(job: Job, group: TaskGroup) -> bool:
    """Whether it is a service that may stay down after an exit, as with `restart: on-failure` in a Compose file."""
    return _is_service(job, group) and (group.may_complete or not _is_always_replaced(job, group))


def _is_always_replaced(job: Job, group: TaskGroup) -> bool:
    policy = group.reschedule_policy
    return _is_service(job, group) and policy is not None and policy.unlimited


def _is_service(job: Job, group: TaskGroup) -> bool:
    return job.type in (JobType.SERVICE, JobType.SYSTEM) and not group.once


def _drains_requests(owner: TaskGroup | Task) -> bool:
    return owner.shutdown_delay_ns == ROUTE_DELAY_NS and _has_routes(owner)


def _has_routes(owner: TaskGroup | Task) -> bool:
    return any(service.routes for service in owner.services)


def writes_volumes(group: TaskGroup, task: Task) -> bool:
    return group.keep_anonymous_volumes or not all(mount.read_only for mount in task.volume_mounts)


def _pause_timeout_ns(group: TaskGroup, task: Task, max_kill_timeout_ns: int | None) -> int:
    """How long a pause waits for a task that is still saving its data; 0: only its kill timeout applies."""
    # a group that stops itself when it is disconnected gets no extra time: the servers count on its kill timeout
    if not writes_volumes(group, task) or group.self_stop_limit_ns is not None:
        return 0
    if max_kill_timeout_ns is None:
        return PAUSE_TIMEOUT_NS
    return min(PAUSE_TIMEOUT_NS, max_kill_timeout_ns)


def task_spec(job: Job, group: TaskGroup, task: Task, *, max_kill_timeout_ns: int | None) -> TaskSpec:
    """The spec of one task. The node's limit applies to its kill timeout."""
    role = role_of(task)
    pause_timeout_ns = _pause_timeout_ns(group, task, max_kill_timeout_ns)
    if max_kill_timeout_ns is None:
        if task.full_kill_timeout and not job.restricted:
            max_kill_timeout_ns = max(task.kill_timeout_ns, task.pre_stop_ns)
        else:
            max_kill_timeout_ns = KILL_TIMEOUT_MAX_S * NS_PER_S
    leaves_with_group = _drains_requests(task)
    return TaskSpec(
        name=task.name,
        role=role,
        leader=task.leader,
        waits_for_checks=task.lifecycle is not None and task.lifecycle.wait_for_checks,
        policy=task.restart_policy or group.restart_policy,
        on_success=runs_for_ever(job, group, role),
        is_repeatable=role is not Role.POSTSTOP
        and (group.once or group.repeats_cut_off_work or _is_service(job, group)),
        is_rescheduled=role is not Role.POSTSTOP and _is_always_replaced(job, group),
        kill_signal=task.kill_signal,
        kill_timeout_ns=min(task.kill_timeout_ns, max_kill_timeout_ns),
        is_kill_timeout_capped=task.kill_timeout_ns > max_kill_timeout_ns,
        pause_timeout_ns=pause_timeout_ns,
        shutdown_delay_ns=0 if leaves_with_group else task.shutdown_delay_ns,
        leaves_with_group=leaves_with_group,
        serves_routes=leaves_with_group or (role == Role.MAIN and _has_routes(group)),
        has_own_routes=_has_routes(task),
        pre_stop_ns=min(task.pre_stop_ns, max_kill_timeout_ns),
        fail_on_oom=task.fails_on_oom,
        keeps_container=job.is_project,
    )


def _has_clients(group: TaskGroup) -> bool:
    return bool(group.routed) or any(each.reserved_ports or each.dynamic_ports for each in group.networks)


def alloc_spec(
    alloc: Allocation, job: Job, group: TaskGroup, *, max_kill_timeout_ns: int | None
) -> AllocSpec:
    """The spec of an allocation of this job version."""
    rules = health_rules(job, group, alloc.deployment_id)
    health = None
    if rules is not None and rules.health_check != "manual":
        health = HealthSpec(
            min_healthy_ns=rules.min_healthy_time_ns,
            deadline_ns=rules.healthy_deadline_ns,
            needs_checks=rules.health_check == "checks" and group.has_checks,
            must_complete=group.once,
            # only the servers know whether an instance of a database is copying its data
            may_run_long=group.postgres is not None or not has_healthy_deadline(group),
            may_complete=group.may_complete,
            must_serve=group.may_complete and bool(alloc.deployment_id) and _has_clients(group),
        )
    drains_requests = _drains_requests(group) or any(map(_drains_requests, group.tasks))
    return AllocSpec(
        alloc_id=alloc.id,
        tasks=tuple(
            task_spec(job, group, task, max_kill_timeout_ns=max_kill_timeout_ns) for task in group.tasks
        ),
        deployment_id=alloc.deployment_id,
        shutdown_delay_ns=max(group.shutdown_delay_ns, ROUTE_DELAY_NS if drains_requests else 0),
        drains_requests=drains_requests,
        shares_routes=bool(group.routed) and (group.count > 1 or job.type is JobType.SYSTEM),
        max_run_ns=group.max_run_duration_ns,
        has_workspace=group.has_workspace,
        has_checks=group.has_checks,
        has_probation=group.update is not None and group.update.probation_ns > 0 and not group.once,
        awaits_response=alloc.awaits_probe and group.needs_first_response,
        absence_limit_ns=absence_limit_ns(group),
        health=health,
    )
