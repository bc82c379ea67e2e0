"""Decides which allocations a rebalance may move. The planner asks, and the controller again before each move. Pure."""

from __future__ import annotations

from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.health import is_judged, migrate_rules
from daemon.model.job import Job, TaskGroup
from daemon.model.local_data import has_local_data
from daemon.model.policies import START_FIRST
from daemon.state.state import State

SYSTEM = "system job"
UNHEALTHY = "too few healthy instances"


class Movable(NamedTuple):
    """`at_once` of these allocations may begin to move now. `reason`: why the others of the group stay."""

    reason: str
    allocs: tuple[Allocation, ...] = ()
    at_once: int = 0


def live_by_group(state: State, job: Job) -> dict[str, list[Allocation]]:
    """The outlines of a job's allocations that shall run."""
    found: dict[str, list[Allocation]] = {}
    for alloc in state.alloc_outlines(*job.key):
        if not alloc.terminal:
            found.setdefault(alloc.task_group, []).append(alloc)
    return found


def movable(
    state: State, job: Job, live: list[Allocation], absent: set[str], now_ns: int, *, is_automatic: bool
) -> Movable:
    """`live`: those of one group, at least one; `absent`: from `absent_nodes`."""
    if job.type != JobType.SERVICE:
        return Movable(SYSTEM if job.type == JobType.SYSTEM else "batch work")
    group, deployment = job.group(live[0].task_group), state.latest_deployment(*job.key)
    is_behind = any(each.job_spec_index != job.job_modify_index for each in live)
    if group is None or is_behind or (deployment is not None and deployment.active):
        return Movable("unfinished deployment")
    if reason := _pinned(job, group):
        return Movable(reason)
    ids, restarting = {each.id for each in live}, set(state.restarting(job.key, now_ns))
    healthy = tuple(
        each
        for each in serving(state, job, group, live)
        if not (each.is_leaving or each.overlaps in ids or each.id in restarting or each.node_id in absent)
    )
    rules = migrate_rules(group)
    keeps_one = rules.order != START_FIRST and (is_automatic or group.count > 1)
    # after the count was lowered, the surplus is about to stop
    count = max(group.count, sum(each.overlaps not in ids for each in live))
    at_once = len(healthy) - max(count - rules.max_parallel, int(keeps_one))
    return Movable(UNHEALTHY, healthy, at_once) if at_once > 0 else Movable(UNHEALTHY)


def _pinned(job: Job, group: TaskGroup) -> str:
    reasons = {
        "batch work": group.once,
        "local data": job.colocate or has_local_data(group),
        "CSI plugin": group.csi_plugin_ids,
        "reserved cores or devices": any(
            each.resources.cores or each.resources.devices for each in group.tasks
        ),
        "max_parallel = 0": not migrate_rules(group).max_parallel,
    }
    return next((reason for reason, applies in reasons.items() if applies), "")


def absent_nodes(state: State) -> set[str]:
    """The nodes whose allocations may only seem healthy."""
    return {node.id for node in state.nodes() if node.is_absent}


def serving(state: State, job: Job, group: TaskGroup, allocs: list[Allocation]) -> list[Allocation]:
    """The healthy ones. Health is judged only once, so their checks must also pass now."""
    found = [
        each
        for each in allocs
        if each.is_healthy
        or (
            each.client_status == ClientStatus.RUNNING
            and (_has_recovered(state, each) if is_unhealthy(each) else is_judged(job, group, each))
        )
    ]
    if not group.has_checks:
        return found
    return [
        each
        for each in found
        if all(one.status in ("", "passing") for one in state.services.of_alloc(each.id))
    ]


def _has_recovered(state: State, alloc: Allocation) -> bool:
    return any(each.status == "passing" for each in state.services.of_alloc(alloc.id))


def is_unhealthy(alloc: Allocation) -> bool:
    """True when it has failed, or was judged unhealthy."""
    health = alloc.deployment_status
    return alloc.client_status == ClientStatus.FAILED or (health is not None and health.healthy is False)
