"""Fills in the defaults of a job, including those that depend on its type. Pure.

Theory: a struct does not know the type of its job, so this module fills the blocks that depend on it. The reader of job
files starts a partly written block from the defaults of the job's type. `canonicalize` adds the blocks that a group
lacks. It may run again at any time: it does not change a canonical job.
"""

import msgspec

from daemon.model.enums import JobType
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.networking.route import PORT_PREFIX, ROUTE_DELAY_NS
from daemon.model.networking.service import Check, Service
from daemon.model.policies import HOUR, SECOND, ReschedulePolicy, RestartPolicy, UpdateStrategy
from daemon.model.resources import Port

#: the ingress nodes must not use an instance before it listens.
_ROUTE_CHECK = Check(
    type="tcp",
    interval_ns=5 * SECOND,
    timeout_ns=3 * SECOND,
    start_period_ns=60 * SECOND,
    start_interval_ns=SECOND,
    failures_before_critical=3,
)
_BATCH = (JobType.BATCH, JobType.SYSBATCH)


def default_restart(job_type: JobType) -> RestartPolicy:
    """Restarts on the same node: 2 in 30 minutes; for batch jobs 3 in a day."""
    if job_type in _BATCH:
        return RestartPolicy(attempts=3, interval_ns=24 * HOUR, delay_ns=15 * SECOND, mode="fail")
    return RestartPolicy()


def default_reschedule(job_type: JobType) -> ReschedulePolicy | None:
    """Replacement of failed allocations: for service jobs without limit, for batch jobs once a day. System jobs have
    none: each of their allocations belongs to its node."""
    if job_type is JobType.SERVICE:
        return ReschedulePolicy()
    if job_type is JobType.BATCH:
        return ReschedulePolicy(
            attempts=1,
            interval_ns=24 * HOUR,
            delay_ns=5 * SECOND,
            delay_function="constant",
            max_delay_ns=0,
            unlimited=False,
        )
    return None


def canonicalize(job: Job) -> Job:
    """The job with every default filled in: name, pool, update and reschedule of each group.

    A group's restart policy does not change: the code that creates a group sets the default of the job's type.
    """
    groups = tuple(_group(job, group) for group in job.task_groups)
    return msgspec.structs.replace(
        job,
        name=job.name or job.id,
        namespace=job.namespace or "default",
        region=job.region or "global",
        node_pool=job.node_pool or "default",
        datacenters=job.datacenters or ("*",),
        task_groups=groups,
    )


def _group(job: Job, group: TaskGroup) -> TaskGroup:
    update = group.update
    if update is None and job.type not in _BATCH:
        update = job.update or UpdateStrategy()
    group = msgspec.structs.replace(
        group,
        update=update,
        shutdown_delay_ns=_delay_ns(group),
        reschedule_policy=group.reschedule_policy or default_reschedule(job.type),
        tasks=tuple(_task(job, group, task) for task in group.tasks),
        services=tuple(_service(job, group, "", service) for service in group.services),
    )
    return _with_proxy_ports(group) if group.networks and group.all_services else group


def _delay_ns(owner: TaskGroup | Task) -> int:
    is_routed = owner.services and any(each.routes for each in owner.services)
    return owner.shutdown_delay_ns or (ROUTE_DELAY_NS if is_routed else 0)


def _with_proxy_ports(group: TaskGroup) -> TaskGroup:
    """The group with a dynamic port for each service that accepts connections from the mesh, and names none."""
    network = group.networks[0]
    taken = {"", *(port.label for port in (*network.reserved_ports, *network.dynamic_ports))}
    labels = dict.fromkeys(
        connect.port_label(name)
        for name, connect in group.connects
        if connect.sidecar_service is None or not connect.sidecar_service.port
    )
    if network.is_own:
        labels |= dict.fromkeys(PORT_PREFIX + label for _, _, label in group.routed)
    if not (
        added := [Port(label=label, to=-1 if network.is_own else 0) for label in labels if label not in taken]
    ):
        return group
    network = msgspec.structs.replace(network, dynamic_ports=(*network.dynamic_ports, *added))
    return msgspec.structs.replace(group, networks=(network, *group.networks[1:]))


def _task(job: Job, group: TaskGroup, task: Task) -> Task:
    signal = task.kill_signal.upper()
    if signal == task.kill_signal and not task.services:
        return task
    services = tuple(_service(job, group, task.name, service) for service in task.services)
    return msgspec.structs.replace(
        task, kill_signal=signal, services=services, shutdown_delay_ns=_delay_ns(task)
    )


def _service(job: Job, group: TaskGroup, task: str, service: Service) -> Service:
    """The service with its name, and the names of its checks. `task` "": it belongs to the group."""
    own = (job.name or job.id, group.name, task)
    name = service.name or "-".join(filter(None, own))
    base = "-".join((*own[:2], task or "group"))
    for target, value in (("JOB", own[0]), ("TASKGROUP", own[1]), ("TASK", task or "group"), ("BASE", base)):
        name = name.replace(f"${{{target}}}", value)
    if service.routes:
        routes = (
            msgspec.structs.replace(
                each,
                host=each.host.lower(),
                path=each.path.rstrip("/") or "/",
                redirect_from=tuple(map(str.lower, each.redirect_from)),
            )
            for each in service.routes
        )
        default = (
            (_ROUTE_CHECK,)
            if service.port_label and all(each.type == "script" for each in service.checks)
            else ()
        )
        service = msgspec.structs.replace(service, routes=tuple(routes), checks=service.checks + default)
    checks = tuple(_check(check, name) for check in service.checks)
    return msgspec.structs.replace(service, name=name, checks=checks)


def _check(check: Check, service: str) -> Check:
    kind = check.type.lower()
    if kind != "script":
        # only scripts warn or run in a task
        restart = check.check_restart
        check = msgspec.structs.replace(
            check,
            task_name="",
            on_update="require_healthy" if check.on_update == "ignore_warnings" else check.on_update,
            check_restart=restart and msgspec.structs.replace(restart, ignore_warnings=False),
        )
    return msgspec.structs.replace(
        check,
        name=check.name or f'service: "{service}" check',
        type=kind,
        method=check.method if "${" in check.method else check.method.upper(),
        protocol=check.protocol if "${" in check.protocol else check.protocol.lower(),
        grpc_service=(check.grpc_service or "") if kind == "grpc" else None,
    )
