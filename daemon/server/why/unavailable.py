"""Explains the instances that are not available although their allocations look well, or are missing quietly. Pure."""

from msgspec.structs import replace

from daemon.api.jobs import GroupWhy
from daemon.health.conditions import condition_of
from daemon.health.deadlines import Deadlines
from daemon.health.doubts import why_in_doubt
from daemon.health.job_health import Assessment
from daemon.health.regressions import unavailable_allocs
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType, TaskStateName
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.condition import Cause, Phase
from daemon.model.networking.service import Health
from daemon.model.tasks import WAITS
from daemon.state.state import State

_NO_NODE = (
    "No ready node matches the job's datacenters, node pool, constraints and drivers; "
    "`encamp node status` lists the nodes."
)


def with_unavailable(
    state: State, job: Job, found: GroupWhy, assessment: Assessment, now_ns: int
) -> GroupWhy:
    """Add a line for each, unless the group's lines name it already."""
    group = job.group(found.group)
    if group is None:
        return found
    lines = []
    for alloc in filter(None, map(state.alloc, assessment.failing)):
        if alloc.task_group != group.name or alloc.client_status is ClientStatus.UNKNOWN:
            continue
        where = f"{alloc.name} ({alloc.id[:8]} on {alloc.node_name or alloc.node_id[:8]})"
        node = state.node(alloc.node_id)
        if node is not None and node.held:
            continue  # the group has one line for all of them
        if why := why_in_doubt(state, alloc, group, Deadlines(now_ns)):
            lines.append(
                f"{where} may not be working: {why}; see `encamp node status -verbose {alloc.node_id[:8]}`"
            )
        elif not any(alloc.id[:8] in line for line in found.lines):
            lines.append(f"{where} is not available: {_reason(state, group, alloc)}")
    if (
        job.type is JobType.SYSTEM
        and not (assessment.available or found.desired or found.lines)
        and group.count
    ):
        lines.append(_NO_NODE)
    return replace(found, lines=(*lines, *found.lines))


def count_unavailable(state: State, job: Job, group: TaskGroup, allocs: list[Allocation], now_ns: int) -> int:
    """The value of `GroupWhy.unavailable`."""
    if job.type not in (JobType.SERVICE, JobType.SYSTEM):
        return 0
    running = [
        alloc
        for alloc in allocs
        if alloc.task_group == group.name
        and alloc.client_status is ClientStatus.RUNNING
        and not alloc.terminal
    ]
    updated = [alloc for alloc in running if alloc.job_version == job.version]
    ids = {alloc.id for alloc in unavailable_allocs(state, job, group, updated, now_ns)}
    # the deployment of a system job leaves out the nodes whose driver is unhealthy
    expected = running if job.type is JobType.SYSTEM else updated
    deadlines = Deadlines(now_ns)
    ids.update(alloc.id for alloc in expected if why_in_doubt(state, alloc, group, deadlines))
    return len(ids)


def _reason(state: State, group: TaskGroup, alloc: Allocation) -> str:
    short = alloc.id[:8]
    condition = condition_of(state, alloc, group)
    if condition.phase is Phase.STOPPING:
        return f"its tasks are being stopped; see `encamp alloc status {short}`"
    if condition.cause is Cause.NO_RESPONSE:
        return "it has not responded to a request from an ingress node; see `encamp route status`"
    for name, task in alloc.task_states.items():
        spec = group.task(name)
        lifecycle = spec.lifecycle if spec is not None else None
        must_end = lifecycle is not None and lifecycle.hook != "poststart" and not lifecycle.sidecar
        if lifecycle is not None and must_end and task.state is TaskStateName.RUNNING:
            return f"its {lifecycle.hook} task {name!r} has not ended; see `encamp alloc logs {short} {name}`"
        if task.state is TaskStateName.PENDING and task.events and task.events[-1].type in WAITS:
            return f"task {name!r} is waiting: {task.events[-1].lines[0]}"
    for spec in group.tasks:
        main = alloc.task_states.get(spec.name)
        if spec.lifecycle is None and (main is None or main.state is not TaskStateName.RUNNING):
            return f"task {spec.name!r} is not running; see `encamp alloc status {short}`"
    warns = any(each.status is Health.WARNING for each in state.services.of_alloc(alloc.id))
    return f"{'a check warns' if warns else 'its checks have not passed'}; see `encamp alloc checks {short}`"
