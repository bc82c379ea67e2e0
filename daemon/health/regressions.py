"""Finds the instances of a deployment that have their verdict, but are not available now. Pure.

Theory: a node's verdict is final, so the counters of a deployment describe the past. Before a deployment succeeds or
promotes itself, it must also be true that its instances work now.
"""

import math
from collections import defaultdict
from collections.abc import Collection
from typing import NamedTuple

from daemon.health.availability import Assessor, Purpose
from daemon.health.conditions import is_paused
from daemon.model.alloc import Allocation, AllocOutline
from daemon.model.base import NS_PER_S
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.disruption import Availability
from daemon.state.state import State

#: a large group often has a failing instance, which says nothing about its version.
_SIGNIFICANT_PERCENT = 10


class Regression(NamedTuple):
    """One of the instances for which a group holds back its deployment, and the time that it has to recover."""

    group: str
    alloc_id: str
    healthy_deadline_ns: int
    #: it serves again, and only has to keep running for a while.
    is_settling: bool = False
    #: for a database: how long ago a standby was last copying its data. No earlier wait counts.
    since_clone_s: float = math.inf


def regressions(state: State, deployment: Deployment, now_ns: int) -> list[Regression]:
    """At most one for each group."""
    job = state.job_version(deployment.namespace, deployment.job_id, deployment.job_version)
    if job is None:
        return []
    counted: defaultdict[str, list[AllocOutline]] = defaultdict(list)
    for alloc in state.alloc_outlines(*job.key):
        # the replacement of a drained allocation can complete the counters in place of an unhealthy one
        is_judged = alloc.is_healthy or alloc.is_unhealthy
        if alloc.deployment_id == deployment.id and is_judged and not alloc.terminal:
            counted[alloc.task_group].append(alloc)
    found = []
    for group in job.task_groups:
        allocs = counted[group.name]
        failing = unavailable_allocs(state, job, group, allocs, now_ns)
        if not failing or group.update is None:
            continue
        is_significant = len(failing) * 100 >= len(allocs) * _SIGNIFICANT_PERCENT
        if is_significant or any(alloc.is_canary for alloc in failing):
            assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns)
            down = [alloc for alloc in failing if assessor.of(alloc) is not Availability.SETTLING]
            worst = (down or failing)[0]
            deadline_ns = group.update.healthy_deadline_ns
            since_clone_s = _since_clone_s(state, job, group, now_ns)
            found.append(Regression(group.name, worst.id, deadline_ns, not down, since_clone_s))
    return found


def _since_clone_s(state: State, job: Job, group: TaskGroup, now_ns: int) -> float:
    database = state.databases.get(job, group)
    return math.inf if database is None else (now_ns - database.cloning_until_ns(now_ns)) / NS_PER_S


def unavailable_allocs[A: AllocOutline](
    state: State, job: Job, group: TaskGroup, allocs: list[A], now_ns: int
) -> list[A]:
    """The live allocations that do not meet the conditions of the `update` block now."""
    health_check = (group.update or UpdateStrategy()).health_check
    # the availability of a routed group always includes its checks
    follows_availability = health_check == "checks" or (health_check == "task_states" and not group.routed)
    if group.once or not allocs or not follows_availability:
        return []
    assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns)
    # a backup or a move may take any time, which is no reason to revert a version
    return [alloc for alloc in assessor.unavailable(allocs) if not is_paused(assessor.condition(alloc))]


def failing_canaries(
    state: State, deployment: Deployment, groups: Collection[str] | None, now_ns: int
) -> list[Allocation]:
    """Those that were judged healthy, but fail now. `groups`: None for all."""
    job = state.job_version(deployment.namespace, deployment.job_id, deployment.job_version)
    if job is None or not deployment.active:
        return []
    failing = []
    for name, progress in deployment.task_groups.items():
        group = job.group(name)
        if group is None or (groups is not None and name not in groups):
            continue
        assessor = Assessor(state, job, group, Purpose.UPDATE, now_ns)
        for alloc in filter(None, map(state.alloc, progress.placed_canaries)):
            is_counted = alloc.is_canary and alloc.is_healthy and not alloc.terminal
            if is_counted and assessor.of(alloc) is Availability.FAILING:
                failing.append(alloc)
    return failing
