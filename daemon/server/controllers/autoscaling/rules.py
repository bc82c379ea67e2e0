"""Decides the count of a group that has a scaling target. Pure.

Theory: the load of all instances together, divided by the target, is the number of instances that are needed. What is
not measured adds nothing to it, so incomplete data can prove that the count is too low, but never that it is too high.
The count falls only to the highest recommendation within `down_after`. Incomplete data recommends the current count,
and so does a new leader.

Source: the algorithm of Kubernetes' HorizontalPodAutoscaler.
"""

import math
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, EvalStatus
from daemon.model.job import Job, TaskGroup
from daemon.model.networking.service import Health
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.quota import Amounts, charge_of
from daemon.model.scheduling.scaling import AllocLoad, ScalingTarget
from daemon.scheduler.usage import group_resources
from daemon.server.why.reasons import current_deployment
from daemon.state.job_versions import newest_stable
from daemon.state.state import State

TOLERANCE = 0.1


class Metric(NamedTuple):
    """`total`: the sum over `instances`, in the unit of `target`."""

    name: str
    target: float
    total: float
    instances: int

    @property
    def average(self) -> float:
        return round(self.total / self.instances, 1)

    def __str__(self) -> str:
        unit = "/s" if self.name == "requests" else "%"
        return f"{self.name} {self.average:g}{unit} per instance (target {self.target:g}{unit})"


class Facts(NamedTuple):
    """What is known about a group. Each text is a reason, or empty."""

    metrics: Sequence[Metric] = ()
    incomplete: str = ""
    cannot_grow: str = ""
    cannot_change: str = ""


class Decision(Struct, frozen=True):
    """`needed`: what the metrics alone ask for. `held`: why `count` is not that."""

    count: int
    needed: int
    metrics: Sequence[Metric]
    held: str = ""

    def __str__(self) -> str:
        parts = [", ".join(map(str, self.metrics))] if self.metrics else []
        if self.metrics and self.needed != self.count:
            parts[0] += f" calls for a count of {self.needed}"
        if self.held:
            parts.append(f"the count is held at {self.count}, because {self.held}")
        return "; ".join(parts)


class _Recommendation(NamedTuple):
    time_s: float
    instances: int


class Scaler:
    """The recent recommendations for one group in one version of its job."""

    def __init__(self) -> None:
        #: oldest first, with decreasing counts: a new recommendation replaces all that are not higher than it.
        self._recent: deque[_Recommendation] = deque()

    def decide(self, group: TaskGroup, facts: Facts, now_s: float) -> Decision:
        """The count that the load calls for, unless a limit, an obstacle or `down_after` holds it."""
        count = group.count
        limits = group.scaling
        target = group.target
        assert limits is not None and target is not None
        # the load is measured in instances, by the metric that needs the most
        load = round(max((each.total / each.target for each in facts.metrics), default=count), 6)
        needed = count if abs(load - count) <= TOLERANCE * count else math.ceil(load)
        wanted = limits.clamped(needed)
        held = ""
        if wanted != needed:
            held = f"the group has reached its {'max' if needed > wanted else 'min'}"
        if facts.cannot_change:
            wanted = count
            held = facts.cannot_change
        elif facts.cannot_grow and wanted > count:
            wanted = count
            held = facts.cannot_grow
        elif facts.incomplete and needed <= count:
            wanted = count
            held = facts.incomplete
        # the group shrinks no further than to the highest count that was wanted within down_after
        window_s = target.down_after_ns / NS_PER_S
        peak = self._recommend(wanted, count, now_s, window_s)
        floor = min(count, peak.instances)
        if wanted < floor:
            left_s = math.ceil(peak.time_s + window_s - now_s)
            wanted = floor
            held = f"the load must stay low for another {left_s}s (down_after)"
        return Decision(wanted, needed, facts.metrics, held)

    def _recommend(self, wanted: int, current: int, now_s: float, window_s: float) -> _Recommendation:
        """Add a recommendation, and return the highest one in the sliding window."""
        recent = self._recent
        if not recent or now_s - recent[-1].time_s >= window_s:
            # nothing is known about the time before the first decision, or about a pause of the leader
            wanted = max(wanted, current)
        while recent and recent[-1].instances <= wanted:
            recent.pop()
        recent.append(_Recommendation(now_s, wanted))
        while now_s - recent[0].time_s >= window_s:
            recent.popleft()
        return recent[0]


def within_quota(
    state: State, job: Job, group: TaskGroup, decision: Decision, budgets: dict[str, Budget]
) -> Decision:
    """Limit growth to what fits: an instance that waits for the quota would take the room that another job frees.

    `budgets`: by quota, for all decisions of one round. The new instances are charged to it.
    """
    quota = state.scopes.quota_of(job.namespace)
    if quota is None or decision.count <= group.count:
        return decision
    budget = budgets.setdefault(quota.name, Budget(quota))
    allocs = (each for each in state.allocs_by_job(*job.key, brief=True) if each.task_group == group.name)
    live = [each for each in allocs if not each.terminal and not each.is_canary]
    charge = _instance_charge(state, job, group, live)
    wanted = max(0, decision.count - len(live))
    fitting = budget.fitting(charge, wanted)
    budget.take(charge, fitting)
    if fitting == wanted:
        return decision
    count = max(group.count, len(live) + fitting)
    return replace(decision, count=count, held=f'quota "{quota.name}" has no room for another instance')


def _instance_charge(state: State, job: Job, group: TaskGroup, live: Sequence[Allocation]) -> Amounts:
    """What one more instance is charged to a quota.

    A live allocation is the best model, because the charge for cores and devices is known only after placement. The
    oldest is used, because during a deployment the added instances run the old version.
    """
    if not live:
        return charge_of(group_resources(group, state.scopes.config_for(job.node_pool)))
    oldest = min(live, key=lambda each: each.job_version)
    return charge_of(oldest.allocated_resources)


class Traffic(NamedTuple):
    """Requests a second by route, and why some may be missing."""

    rates: dict[str, float]
    incomplete: str


def facts_of(
    state: State,
    job: Job,
    group: TaskGroup,
    allocs: Sequence[tuple[Allocation, AllocLoad | None]],
    traffic: Traffic,
) -> Facts:
    """Collect a group's metrics, and the reasons not to trust or follow them.

    `allocs`: all of the group, each with the load that its node has reported recently.
    """
    target = group.target
    assert target is not None
    live = [load for alloc, load in allocs if not alloc.terminal and not alloc.is_canary]
    loads = [each for each in live if each is not None]
    metrics = _usage(target, loads)
    blocked = _blocked(state, job, group) if len(live) < group.count else ""
    if blocked:
        # an instance that was never placed has no load, but that of a lost or failed one is unknown
        expected = len(live) + _vacated(group, [alloc for alloc, _ in allocs])
    else:
        expected = max(group.count, len(live))
    measured = min([len(loads), *(metric.instances for metric in metrics)])
    incomplete = ""
    if measured != expected:
        incomplete = f"{expected - measured} of {expected} instances are starting or have no recent metrics"
    if state.services.failing(job.key) and any(_fails_checks(state, alloc) for alloc, _ in allocs):
        # the load may be low only because requests are failing
        incomplete = "an instance is failing its checks"
    if target.requests:
        rate = _request_rate(group, traffic)
        if rate or not traffic.incomplete:
            metrics.append(
                Metric("requests", target.requests, total=rate, instances=len(live) or group.count)
            )
        incomplete = incomplete or traffic.incomplete
    metrics = [each for each in metrics if each.instances]
    incomplete = _unfinished_deployment(state, job) or incomplete
    if not incomplete and not metrics:
        incomplete = blocked
    return Facts(metrics, incomplete, cannot_grow=blocked, cannot_change=_frozen(state, job, group))


def _request_rate(group: TaskGroup, traffic: Traffic) -> float:
    """Requests a second, summed over the group's routes."""
    route_ids = sorted({route.id for _, service, _ in group.routed for route in service.routes})
    return sum(traffic.rates.get(route_id, 0.0) for route_id in route_ids)


def _fails_checks(state: State, alloc: Allocation) -> bool:
    return any(service.status == Health.FAILING for service in state.services.of_alloc(alloc.id))


def _usage(target: ScalingTarget, loads: Sequence[AllocLoad]) -> list[Metric]:
    """The metrics for CPU and memory, in percent. Loads are in thousandths, and negative if unknown."""
    metrics = []
    for name, percent in (("cpu", target.cpu), ("memory", target.memory)):
        if percent:
            values = [getattr(load, name) for load in loads]
            known = [value for value in values if value >= 0]
            metrics.append(Metric(name, percent, sum(known) / 10, len(known)))
    return metrics


def _vacated(group: TaskGroup, allocs: Sequence[Allocation]) -> int:
    """How many of the group's instances were lost or have failed, and have no replacement."""
    gone = {
        alloc.index
        for alloc in allocs
        if alloc.client_status in (ClientStatus.LOST, ClientStatus.FAILED) and not alloc.next_allocation
    }
    live = {alloc.index for alloc in allocs if not alloc.terminal}
    return sum(index < group.count for index in gone - live)


def _blocked(state: State, job: Job, group: TaskGroup) -> str:
    """Why the scheduler cannot place another instance, or ""."""
    for evaluation in state.evals_by_job(*job.key):
        if evaluation.status != EvalStatus.BLOCKED:
            continue
        if failure := evaluation.failed_tg_allocs.get(group.name):
            if failure.quota_exhausted:
                return "the namespace's quota is exhausted"
            return "no node has room for another instance"
    return ""


def _frozen(state: State, job: Job, group: TaskGroup) -> str:
    """Why the group's count may not change at all, or ""."""
    if group.scaling is not None and not group.scaling.enabled:
        return "its scaling block has enabled = false"
    if reason := _unfinished_deployment(state, job):
        # during a deployment, a group can only be scaled if it also exists in the last stable version
        stable = newest_stable(state.job_versions(*job.key))
        if stable is None or stable.group(group.name) is None:
            return reason
    return "reject_job_registration is set" if state.scheduler_config.reject_job_registration else ""


def _unfinished_deployment(state: State, job: Job) -> str:
    deployment = current_deployment(state, job)
    if deployment is None:
        return ""
    return f"deployment {deployment.id[:8]} {'is in progress' if deployment.active else 'has failed'}"
