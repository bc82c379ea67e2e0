"""Explains in plain words why a job does not run, or not completely. Pure.

Theory: the scheduler stores counts, the nearest miss and suggestions in the metric of each failed group. For a failed
allocation, the reschedule policy says what happens next. This module turns both into sentences, the most important
first, and says what would help.

Not here: fetching the data; printing (the command line indents and colours).
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, EvalStatus, JobType, Trigger
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job, TaskGroup
from daemon.model.metrics import AllocMetric
from daemon.scheduler.reconcile import reschedule

_SHORTAGES = {
    "cpu": "not enough free CPU",
    "memory": "not enough free memory",
    "disk": "not enough free disk",
    "allocations": "the node's allocation limit is reached",
    "ports": "too few free dynamic ports",
}


def explain(
    job: Job | None,
    evaluation: Evaluation | None,
    *,
    allocs: Iterable[Allocation] = (),
    now_ns: int = 0,
    blocked: Evaluation | None = None,
) -> list[str]:
    """Sentences about the job; empty when nothing is wrong.

    `evaluation` is the job's latest; `blocked` the one that waits for room, when there is one.
    """
    if job is None:
        return ["there is no such job"]
    if job.stop:
        return [f'job "{job.id}" is stopped; running it again starts it']
    lines: list[str] = []
    if evaluation is None:
        lines.append(f'job "{job.id}" has not been evaluated yet')
    else:
        lines.extend(_of_evaluation(job, evaluation, now_ns))
    source = blocked or evaluation
    for name, metric in source.failed_tg_allocs.items() if source else ():
        lines.extend(
            explain_group(job, name, metric, source.queued_allocations.get(name, 0) if source else 0)
        )
    if blocked is not None:
        lines.append(_what_wakes(blocked))
    lines.extend(_of_allocations(job, allocs, now_ns))
    return lines


def explain_group(job: Job, name: str, metric: AllocMetric, missing: int = 0) -> list[str]:
    """Why a group found no node, from its metric."""
    group = job.group(name)
    count = group.count if group else 0
    missing = missing or metric.coalesced_failures + 1
    if job.type in (JobType.SYSTEM, JobType.SYSBATCH):
        lines = [f'group "{name}": cannot be placed on {_plural(missing, "node")}']
    else:
        lines = [f'group "{name}": {missing} of {_plural(count, "allocation")} could not be placed']
    lines.extend(f"  {line}" for line in explain_metric(job, metric))
    return lines


def explain_metric(job: Job, metric: AllocMetric) -> list[str]:
    """What excluded the nodes, the nearest miss, and what would help."""
    if metric.quota_exhausted:
        advice = "suggestion: raise the quota, request fewer resources, or stop other allocations that count towards it"
        nodes = explain_metric(job, replace(metric, quota_exhausted=())) if metric.nodes_registered else []
        return [*metric.quota_exhausted, advice, *nodes]
    lines = _location(job, metric)
    for reason, count in sorted(metric.constraint_filtered.items(), key=lambda item: (-item[1], item[0])):
        lines.append(f"{_plural(count, 'node')} excluded: {reason}")
    for dimension, count in sorted(metric.dimension_exhausted.items(), key=lambda item: (-item[1], item[0])):
        words = _SHORTAGES.get(dimension, f"{dimension} in use")
        lines.append(f"{_plural(count, 'node')} exhausted: {words}")
    near = metric.nearest_miss
    if near is not None and near.lacks:
        lines.append(f'closest match: node "{near.node_name or near.node_id[:8]}": {"; ".join(near.lacks)}')
    lines.extend(f"suggestion: {text}" for text in metric.suggestions)
    if near is not None and not metric.suggestions:
        lines.append("no single change would make the allocation fit")
    return lines


def _location(job: Job, metric: AllocMetric) -> list[str]:
    if metric.nodes_registered == 0 and metric.nodes_in_pool == 0:
        return ["no node has joined the cluster"]
    if metric.nodes_in_pool == 0:
        return [f'node pool "{job.node_pool}" has no nodes (the cluster has {metric.nodes_registered})']
    if metric.nodes_in_datacenters == 0:
        asked = ", ".join(f'"{glob}"' for glob in job.datacenters)
        return [f"no node is in a datacenter matching {asked} (the node pool has {metric.nodes_in_pool})"]
    if not metric.nodes_not_ready:
        return []
    states = ", ".join(f"{count} {state}" for state, count in sorted(metric.nodes_not_ready.items()))
    total = _plural(metric.nodes_in_datacenters, "node")
    unavailable = sum(metric.nodes_not_ready.values())
    return [f"{unavailable} of {total} in the job's datacenters cannot accept new allocations: {states}"]


def _of_evaluation(job: Job, evaluation: Evaluation, now_ns: int) -> list[str]:
    status = evaluation.status
    if status == EvalStatus.PENDING:
        if evaluation.wait_until_ns > now_ns:
            wait = _seconds(evaluation.wait_until_ns - now_ns)
            why = (
                "to reschedule failed allocations"
                if evaluation.triggered_by == Trigger.ALLOC_RESCHEDULE
                else "retry"
            )
            return [f"the next evaluation is due in {wait} ({why})"]
        return ["the evaluation is waiting for a scheduler worker"]
    if status == EvalStatus.FAILED:
        return [f"the evaluation failed: {evaluation.status_description or 'no reason was given'}"]
    if status == EvalStatus.CANCELED:
        return [
            f"the evaluation was canceled: {evaluation.status_description or 'a newer one took its place'}"
        ]
    if evaluation.triggered_by == Trigger.MAX_PLAN_ATTEMPTS and status == EvalStatus.BLOCKED:
        return [
            "the job's plans kept conflicting with those of other jobs; the scheduler retries every minute"
        ]
    return []


def _what_wakes(blocked: Evaluation) -> str:
    if blocked.waits_only_for_quota:
        return f'the scheduler retries as soon as quota "{blocked.quota_limit_reached}" has more room'
    if blocked.node_id:
        return f"the scheduler retries when node {blocked.node_id[:8]} has more free capacity or changes"
    if blocked.triggered_by == Trigger.MAX_PLAN_ATTEMPTS:
        return "the scheduler retries every minute"
    return "the scheduler retries as soon as a feasible node has more free capacity or joins"


def _of_allocations(job: Job, allocs: Iterable[Allocation], now_ns: int) -> list[str]:
    lines = []
    waiting: dict[str, int] = {}
    for alloc in sorted(allocs, key=lambda alloc: (alloc.name, alloc.create_index, alloc.id)):
        group = job.group(alloc.task_group)
        if group is None or alloc.server_terminal:
            continue
        if alloc.client_status == ClientStatus.FAILED and not alloc.next_allocation:
            lines.append(_failed(job, group, alloc, now_ns))
        elif alloc.client_status == ClientStatus.PENDING:
            lines.append(
                f'{alloc.name} is placed on node "{alloc.node_name}", which has not started it{_event(alloc)}'
            )
        elif alloc.client_status == ClientStatus.UNKNOWN:
            lines.append(f'{alloc.name} is on node "{alloc.node_name}", which is unreachable')
        elif alloc.job_version != job.version:
            waiting[group.name] = waiting.get(group.name, 0) + 1
    for name, count in sorted(waiting.items()):
        lines.append(
            f'group "{name}": {_plural(count, "allocation")} of an older version waiting until newer ones are healthy'
        )
    return lines


def _failed(job: Job, group: TaskGroup, alloc: Allocation, now_ns: int) -> str:
    where = f'{alloc.name} failed on node "{alloc.node_name}"{_event(alloc)}'
    policy = group.reschedule_policy
    if policy is None or not reschedule.enabled(policy):
        return f"{where}; its group is not rescheduled"
    due = reschedule.due_at_ns(alloc, policy)
    if due is None:
        return f"{where}; all its reschedule attempts ({policy.attempts}) are used up"
    if alloc.reschedule_tracker and alloc.reschedule_tracker.last_reschedule == reschedule.NO_PLACEMENT:
        return f"{where}; no other node can run its replacement now"
    return f"{where}; it will be rescheduled in {_seconds(max(0, due - now_ns))}"


def _event(alloc: Allocation) -> str:
    """The latest event of its tasks; without events, the allocation's description."""
    events = [
        (event.time_ns, name, event.display_message or event.message or event.type)
        for name, state in alloc.task_states.items()
        for event in state.events
    ]
    if not events:
        return f": {alloc.client_description}" if alloc.client_description else ""
    _, task, words = max(events)
    return f': task "{task}": {words}'


def _plural(count: int, word: str) -> str:
    return f"{count} {word}{'' if count == 1 else 's'}"


def _seconds(duration_ns: int) -> str:
    return f"{-(-duration_ns // NS_PER_S)} s"
