"""The tables that people watch, as rows of plain cells. Pure.

Theory: a table is read by a generator, which yields its rows one by one. So the caller can do other work in between,
while the state goes on changing. The generator takes the list of its objects at its start; these never change. Of
allocations and evaluations, only the newest LOOKED_AT are searched and sorted, because there may be a million. A job or
a node in the spec narrows them down first.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Generator
from itertools import islice
from typing import Any, NamedTuple

import numpy as np

from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation
from daemon.model.deployment import Deployment
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.service import Health
from daemon.model.summary import JobSummary
from daemon.rpc.calls.views import ViewSpec
from daemon.state.state import State

#: the most allocations or evaluations that one view searches.
LOOKED_AT = 2000
#: a task that was restarted within this time is not called running yet.
STRUGGLE_NS = 30_000_000_000

Row = tuple[Any, ...]


#: yields rows, and None where it has worked without one; returns how many rows there are, with those not looked at.
Rows = Generator[Row | None, None, int]


class Table(NamedTuple):
    """One table."""

    columns: tuple[str, ...]
    read: Callable[[State, ViewSpec, Callable[[], Fleet]], Rows]


def _has_namespace(spec: ViewSpec, namespace: str) -> bool:
    return spec.namespace in ("*", namespace or "default")


# ---- jobs ----


def _jobs(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    found = [each for each in state.jobs_from(("", ""), children=True) if _has_namespace(spec, each[0][0])]
    newest = list(islice(state.allocs_newest(state.index, lambda namespace, job: True), LOOKED_AT))
    #: job -> how many of its allocations run with a task that goes on failing.
    struggling: Counter[tuple[str, str]] = Counter()
    for each in newest:
        alloc = each.make()
        if alloc is not None and _restarts(alloc, state.time_ns):
            struggling[alloc.namespace, alloc.job_id] += 1
        yield None
    for key, job, summary in found:
        yield _job(job, summary, state, struggling[key])
    return len(found)


def _restarts(alloc: Allocation, now_ns: int) -> bool:
    """Whether a task waits for its next start, or had one a short while ago."""
    return alloc.client_status == ClientStatus.RUNNING and any(
        task.waits_for_restart or (task.restarts and now_ns - task.last_restart_ns < STRUGGLE_NS)
        for task in alloc.task_states.values()
    )


def _job(job: Job, summary: JobSummary, state: State, struggling: int) -> Row:
    counts = summary.summary.values()
    queued = sum(each.queued for each in counts)
    failed = sum(each.failed + each.lost for each in counts)
    running = sum(each.running for each in counts)
    wanted = sum(group.count for group in job.task_groups)
    if job.stop or job.periodic is not None or job.parameterized_job is not None:
        wanted = 0
    elif job.type in (JobType.SYSTEM, JobType.SYSBATCH):
        # its count is that of each node
        wanted = max(wanted, running + queued + sum(each.starting for each in counts))
    status, missing = job.status.value, max(0, wanted - running + struggling)
    if job.type in (JobType.BATCH, JobType.SYSBATCH):
        # work that is done is not wanted any more, and work is missing only when nobody will try it again
        wanted = max(0, wanted - sum(each.complete for each in counts), running)
        missing = wanted if job.status == JobStatus.DEAD and failed else 0
    if job.status == JobStatus.DEAD and (missing or job.type in (JobType.BATCH, JobType.SYSBATCH)):
        status = "failed" if missing else "complete"
    elif missing and failed:
        status = "degraded"
    return (
        job.id,
        job.namespace,
        job.type.value,
        "stopped" if job.stop else "restarting" if struggling else status,
        running - struggling,
        wanted,
        missing,
        queued,
        failed,
        job.version,
        state.calendar.day_ns(job.submit_time_ns),
    )


# ---- allocations ----


def _allocs(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    if spec.node:
        on_node = sorted(state.allocs_by_node(spec.node), key=lambda alloc: -alloc.create_index)
        for alloc in on_node[:LOOKED_AT]:
            yield _alloc(alloc, state)
        return len(on_node)

    def wanted(namespace: str, job: str) -> bool:
        return (not spec.job or job == spec.job) and _has_namespace(spec, namespace)

    found = list(islice(state.allocs_newest(state.index, wanted), LOOKED_AT))
    for each in found:
        made = each.make()
        yield _alloc(made, state) if made is not None else None
    if len(found) < LOOKED_AT:
        return len(found)
    return state.alloc_count if not spec.job else max(LOOKED_AT, _count(state, spec))


def _count(state: State, spec: ViewSpec) -> int:
    """How many allocations a job has, by the counts that the state keeps."""
    namespace = "default" if spec.namespace == "*" else spec.namespace
    counts = state.summary(namespace, spec.job).summary.values()
    return sum(c.running + c.starting + c.complete + c.failed + c.lost + c.unknown for c in counts)


def _alloc(alloc: Allocation, state: State) -> Row:
    status = "restarting" if _restarts(alloc, state.time_ns) else alloc.client_status.value
    health = alloc.deployment_status.healthy if alloc.deployment_status is not None else None
    return (
        alloc.id,
        alloc.name,
        alloc.namespace,
        alloc.job_id,
        alloc.node_name,
        status,
        alloc.desired_status.value,
        {True: "healthy", False: "unhealthy", None: ""}[health],
        sum(task.restarts for task in alloc.task_states.values()),
        alloc.job_version,
        state.calendar.day_ns(alloc.create_time_ns),
        alloc.node_id,
    )


# ---- nodes ----


def _nodes(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    found = sorted(state.nodes(), key=lambda node: (node.name, node.id))
    columns = fleet()
    used = columns.wanted + columns.stopping
    capacity = np.maximum(columns.capacity, 1)
    percent = np.minimum(100 * used // capacity, 100)
    cpu, memory, count = percent[0].tolist(), percent[1].tolist(), used[3].tolist()
    row_of = dict(columns.row_of)
    for node in found:
        at = row_of.get(node.id)
        yield (
            node.id,
            node.name,
            node.datacenter,
            node.node_pool,
            node.node_class,
            node_status(node),
            cpu[at] if at is not None else 0,
            memory[at] if at is not None else 0,
            count[at] if at is not None else 0,
            node.attributes.get("encamp.version", ""),
        )
    return len(found)


def node_status(node: Node) -> str:
    """One word for whether a node works, and takes new work."""
    if node.status.value != "ready":
        return node.status.value
    if node.drain_strategy is not None:
        return "draining"
    if node.quarantined:
        return "quarantined"
    return "ready" if node.ready else "ineligible"


# ---- evaluations and deployments ----


def _evals(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    if spec.job:
        namespace = "default" if spec.namespace == "*" else spec.namespace
        found = state.evals_by_job(namespace, spec.job)
    else:
        found = [each for each in state.evals() if _has_namespace(spec, each.namespace)]
    for each in heapq.nlargest(LOOKED_AT, found, key=lambda each: each.modify_index):
        yield _eval(each, state)
    return len(found)


def _eval(found: Evaluation, state: State) -> Row:
    return (
        found.id,
        found.namespace,
        found.job_id,
        found.type,
        found.triggered_by.value,
        found.status.value,
        found.priority,
        ", ".join(found.failed_tg_allocs),
        state.calendar.day_ns(found.create_time_ns),
    )


def _deployments(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    found = [
        each
        for each in state.deployments()
        if _has_namespace(spec, each.namespace) and spec.job in ("", each.job_id)
    ]
    found.sort(key=lambda each: -each.modify_index)
    for each in found:
        yield _deployment(each, state)
    return len(found)


def _deployment(found: Deployment, state: State) -> Row:
    groups = found.task_groups.values()
    return (
        found.id,
        found.namespace,
        found.job_id,
        found.job_version,
        "promotable" if found.active and found.needs_promotion else found.status.value,
        sum(group.healthy_allocs for group in groups),
        sum(group.desired_total for group in groups),
        sum(group.unhealthy_allocs for group in groups),
        state.calendar.day_ns(found.create_time_ns),
        found.status_description,
    )


# ---- services ----


def _services(state: State, spec: ViewSpec, fleet: Callable[[], Fleet]) -> Rows:
    found = [key for key in state.services.names() if _has_namespace(spec, key[0])]
    for namespace, name in found:
        instances = state.services.named(namespace, name)
        if not instances:
            # it has gone since the list was made
            yield None
            continue
        counts = Counter(each.status for each in instances)
        yield (
            f"{namespace}/{name}",
            name,
            namespace,
            ", ".join(sorted({each.job_id for each in instances})),
            "failing" if counts[Health.FAILING] else "pending" if counts[Health.PENDING] else "passing",
            len(instances) - counts[Health.FAILING] - counts[Health.PENDING],
            len(instances),
            ", ".join(sorted({tag for each in instances for tag in each.tags})),
        )
    return len(found)


TABLES = {
    "services": Table(
        ("id", "name", "namespace", "job", "status", "working", "instances", "tags"), _services
    ),
    "jobs": Table(
        ("id", "namespace", "type", "status", "running", "wanted", "missing", "queued", "failed",
         "version", "submitted"),
        _jobs,
    ),
    "allocs": Table(
        ("id", "name", "namespace", "job", "node", "status", "desired", "health", "restarts", "version",
         "created", "node_id"),
        _allocs,
    ),
    "nodes": Table(
        ("id", "name", "datacenter", "pool", "class", "status", "cpu", "memory", "allocs", "version"), _nodes
    ),
    "evals": Table(
        ("id", "namespace", "job", "type", "trigger", "status", "priority", "not_placed", "created"), _evals
    ),
    "deployments": Table(
        ("id", "namespace", "job", "version", "status", "healthy", "wanted", "unhealthy", "created",
         "description"),
        _deployments,
    ),
}  # fmt: skip
