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
    """The allocations of a job that shall run."""
    found: dict[str, list[Allocation]] = {}
    for alloc in state.allocs_by_job(*job.key, brief=True):
        if not alloc.terminal:
            found.setdefault(alloc.task_group, []).append(alloc)
    return found


def movable(state: State, job: Job, live: list[Allocation], now_ns: int, *, is_automatic: bool) -> Movable:
    """`live`: those of one group, at least one."""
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
        for each in live
        if not (each.is_leaving or each.overlaps in ids or each.id in restarting)
        and is_serving(state, job, group, each)
    )
    rules = migrate_rules(group)
    keeps_one = rules.order != START_FIRST and (is_automatic or group.count > 1)
    at_once = len(healthy) - max(group.count - rules.max_parallel, int(keeps_one))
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


def is_serving(state: State, job: Job, group: TaskGroup, alloc: Allocation) -> bool:
    """Health is judged only once, so its node and its checks must also be fine now."""
    if not alloc.is_healthy and (
        alloc.client_status != ClientStatus.RUNNING or is_unhealthy(alloc) or not is_judged(job, group, alloc)
    ):
        return False
    node = state.node(alloc.node_id)
    if node is None or node.is_absent:
        return False
    instances = state.services.of_alloc(alloc.id)
    return not instances or all(each.status in ("", "passing") for each in instances)


def is_unhealthy(alloc: Allocation) -> bool:
    """True when it has failed, or was judged unhealthy."""
    health = alloc.deployment_status
    return alloc.client_status == ClientStatus.FAILED or (health is not None and health.healthy is False)
