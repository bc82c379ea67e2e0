"""Decides which allocations a rebalance may move. The planner asks, and the controller again before each move. Pure."""

from collections import defaultdict
from typing import NamedTuple

from daemon.health.availability import Assessor, Purpose
from daemon.health.budget import Budget
from daemon.model.alloc import AllocOutline
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.monitoring.health import migrate_rules
from daemon.model.policies import START_FIRST
from daemon.model.scheduling.disruption import Availability
from daemon.model.storage.local_data import has_local_data
from daemon.state.state import State

SYSTEM = "system job"
UNHEALTHY = "too few healthy instances"


class Movable(NamedTuple):
    """`at_once` of these allocations may begin to move now. `reason`: why the others of the group stay."""

    reason: str
    allocs: tuple[AllocOutline, ...] = ()
    at_once: int = 0


def live_by_group(state: State, job: Job) -> dict[str, list[AllocOutline]]:
    """A job's allocations that shall run."""
    found: defaultdict[str, list[AllocOutline]] = defaultdict(list)
    for alloc in state.alloc_outlines(*job.key):
        if not alloc.terminal:
            found[alloc.task_group].append(alloc)
    return dict(found)


def movable(
    state: State,
    job: Job,
    live: list[AllocOutline],
    now_ns: int,
    *,
    is_automatic: bool,
    absent: set[str] | None = None,
) -> Movable:
    """`live`: those of one group, at least one. `absent`: see `Assessor`."""
    if job.type != JobType.SERVICE:
        return Movable(SYSTEM if job.type == JobType.SYSTEM else "batch work")
    group, deployment = job.group(live[0].task_group), state.latest_deployment(*job.key)
    is_behind = any(each.job_spec_index != job.job_modify_index for each in live)
    if group is None or is_behind or (deployment is not None and deployment.active):
        return Movable("unfinished deployment")
    if reason := _pinned(job, group):
        return Movable(reason)
    availability = Assessor(state, job, group, Purpose.MOVE, now_ns, absent).of_group(live)
    instances = availability.instances
    budget = Budget(availability)
    available = Availability.AVAILABLE
    healthy = []
    for alloc in live:
        if alloc.overlaps in instances:
            budget.remove(alloc)
        elif alloc.is_leaving:
            budget.set_status(alloc, Availability.STOPPING)
        elif instances.get(alloc.id) is available:
            healthy.append(alloc)
    # after the count was lowered, the surplus is about to stop
    budget.wanted = max(budget.wanted, budget.counts.total())
    rules = migrate_rules(group)
    at_once = budget.spare(rules.max_parallel)
    if rules.order != START_FIRST and (is_automatic or group.count > 1):
        at_once = min(at_once, len(healthy) - 1)
    return Movable(UNHEALTHY, tuple(healthy), at_once) if at_once > 0 else Movable(UNHEALTHY)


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
