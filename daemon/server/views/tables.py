"""The tables that people watch, as rows of plain cells. Pure.

Theory: a table is read by a generator, which yields its rows one by one. So the caller can do other work in between,
while the state goes on changing. The generator takes the list of its objects at its start; these never change. Of
allocations and evaluations, only the newest LOOKED_AT are searched and sorted, because there may be a million. A job or
a node in the spec narrows them down first, and a search also covers the older ones of the jobs that it names.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from itertools import islice
from typing import Any, NamedTuple

import numpy as np

from daemon.api.views import ViewSpec
from daemon.fleet.fleet import Fleet
from daemon.health.index import HealthIndex
from daemon.health.job_health import Assessment, totals_of
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import Job
from daemon.model.monitoring.fault import Isolate, Subject, unisolated
from daemon.model.networking.service import Health
from daemon.model.node import Node
from daemon.model.patterns import compile_re2
from daemon.model.releases.deployment import Deployment
from daemon.model.resources import Usage, usage_of
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.summary import JobSummary
from daemon.state.job_index import JobKey
from daemon.state.state import State

#: the most allocations or evaluations that one view searches.
LOOKED_AT = 2000

Row = tuple[Any, ...]
#: whether the watcher has asked for a namespace, and may read it.
Shown = Callable[[str], bool]


#: yields rows, and None where it has worked without one; returns how many rows there are, with those not searched.
Rows = Generator[Row | None, None, int]


class Indexes(NamedTuple):
    """What the server has derived from its state."""

    fleet: Callable[[], Fleet]
    health: HealthIndex
    #: a row that cannot be made is left out.
    isolate: Isolate = unisolated


class Table(NamedTuple):
    """One table."""

    columns: tuple[str, ...]
    #: what a watcher needs for a row.
    capability: str
    read: Callable[[State, ViewSpec, Shown, Indexes, int], Rows]


# ---- jobs ----


def _jobs(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    found = [each for each in state.jobs_from(("", ""), children=True) if is_shown(each[0][0])]
    count = 0
    for _, job, _ in found:
        health = indexes.health.of(job)
        # its parent stands for a launch that is well, unless the user looks for it
        is_folded = bool(job.parent_id) and not (spec.search or health.severity.is_problem)
        if is_folded and state.job(job.namespace, job.parent_id) is not None:
            yield None
        else:
            count += 1
            yield indexes.isolate(Subject.job(*job.key), _job, job, health, state)
    return count


def _job(job: Job, found: Assessment, state: State) -> Row:
    counts = totals_of(state, job)
    # the overview lists jobs by this number, so it is positive exactly for those that need attention
    missing = found.expected
    if found.severity.is_problem:
        missing = max(1, found.wanted - found.available)
    return (
        job.id,
        job.namespace,
        job.type.value,
        found.health.value,
        found.available,
        found.wanted,
        missing,
        counts.queued,
        counts.failed,
        job.version,
        state.calendar.day_ns(job.submit_time_ns),
    )


# ---- allocations ----


def _allocs(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    def row_of(alloc: Allocation) -> Row | None:
        return indexes.isolate(Subject.allocation(alloc.id), alloc_row, alloc, state, now_ns)

    if spec.node:
        shown = (alloc for alloc in state.allocs_by_node(spec.node) if is_shown(alloc.namespace))
        on_node = sorted(shown, key=lambda alloc: -alloc.create_index)
        for alloc in on_node[:LOOKED_AT]:
            yield row_of(alloc)
        return len(on_node)

    def wanted(namespace: str, job: str) -> bool:
        return (not spec.job or job == spec.job) and is_shown(namespace)

    found = list(islice(state.allocs_newest(state.index, wanted), LOOKED_AT))
    if len(found) == LOOKED_AT and (named := (yield from _named_jobs(state, spec, is_shown))):
        of_named = state.allocs_newest(state.index, lambda *key: key in named)
        found = [*{each.id: each for each in (*found, *islice(of_named, LOOKED_AT))}.values()]
    for each in found:
        made = each.make()
        yield row_of(made) if made is not None else None
    if len(found) < LOOKED_AT:
        return len(found)
    if not spec.job and all(map(is_shown, state.scopes.namespaces())):
        return state.alloc_count
    return max(
        LOOKED_AT, sum(_count(summary) for key, _, summary in state.jobs_from(children=True) if wanted(*key))
    )


def _named_jobs(state: State, spec: ViewSpec, is_shown: Shown) -> Generator[None, None, set[JobKey]]:
    """The jobs whose id the search finds, or with whose id it begins, as the name of an allocation does."""
    if not spec.search or spec.invert or spec.job:
        return set()
    matches, named = matcher(spec.search), set()
    for key in [key for key, _, _ in state.jobs_from(children=True)]:
        if is_shown(key[0]) and (matches(key[1:]) or spec.search.startswith(f"{key[1]}.")):
            named.add(key)
        yield None
    return named


def _count(summary: JobSummary) -> int:
    """How many allocations a job has, by the counts that the state keeps."""
    counts = summary.summary.values()
    return sum(c.running + c.starting + c.complete + c.failed + c.lost + c.unknown for c in counts)


def alloc_row(alloc: Allocation, state: State, now_ns: int) -> Row:
    """The cells of an allocation. One that has ended reserves nothing."""
    reserved = Usage() if alloc.client_terminal else usage_of(alloc.allocated_resources)
    restarts = state.is_restarting(alloc, now_ns)
    status = (
        "restarting"
        if restarts and alloc.client_status == ClientStatus.RUNNING
        else alloc.client_status.value
    )
    health = alloc.deployment_status.healthy if alloc.deployment_status is not None else None
    # the verdict of a deployment says nothing about an allocation that has ended or cannot be reached
    if health and alloc.client_status != ClientStatus.RUNNING:
        health = None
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
        reserved.cpu,
        reserved.memory_mb,
    )


# ---- nodes ----


def _nodes(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    found = sorted(state.nodes(), key=lambda node: (node.name, node.id))
    columns = indexes.fleet()
    used = columns.wanted + columns.stopping
    capacity = np.maximum(columns.capacity, 1)
    percent = np.minimum(100 * used // capacity, 100)
    cpu, memory, count = percent[0].tolist(), percent[1].tolist(), used[3].tolist()
    cpu_total, memory_total = columns.capacity[:2].tolist()
    row_of = dict(columns.row_of)
    for node in found:
        at = row_of.get(node.id)
        figures = (
            (0, 0, 0, 0, 0)
            if at is None
            else (cpu[at], memory[at], count[at], cpu_total[at], memory_total[at])
        )
        yield indexes.isolate(Subject.node(node.id), node_row, node, *figures)
    return len(found)


def node_row(node: Node, cpu: int, memory: int, allocs: int, cpu_total: int, memory_total: int) -> Row:
    """The cells of a node. `cpu` and `memory`: the reserved percentages of the totals, which are in MHz and MB."""
    return (
        node.id,
        node.name,
        node.datacenter,
        node.node_pool,
        node.node_class,
        node_status(node),
        cpu,
        memory,
        allocs,
        node.attributes.get("nomad.version", ""),
        cpu_total,
        memory_total,
    )


def node_status(node: Node) -> str:
    """One word for whether a node works, and takes new work."""
    if node.status.value != "ready":
        return node.status.value
    if node.drain_strategy is not None:
        return "draining"
    if node.quarantined:
        return "quarantined"
    if node.restart is not None:
        return "restarting"
    if node.serving and node.disk_problem:
        return "disk-full"
    return "ready" if node.ready else "ineligible"


# ---- evaluations and deployments ----


def _evals(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    if spec.job:
        found = [
            each
            for name in filter(is_shown, state.scopes.namespaces())
            for each in state.evals_by_job(name, spec.job)
        ]
    else:
        found = [each for each in state.evals() if is_shown(each.namespace)]
    named = (yield from _named_jobs(state, spec, is_shown)) if len(found) > LOOKED_AT else set()
    of_named = [each for each in found if (each.namespace, each.job_id) in named] if named else []
    newest = (
        heapq.nlargest(LOOKED_AT, part, key=lambda each: each.modify_index) for part in (found, of_named)
    )
    for each in {each.id: each for part in newest for each in part}.values():
        yield indexes.isolate(Subject.job(each.namespace, each.job_id), _eval, each, state)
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


def _deployments(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    found = [
        each for each in state.deployments() if is_shown(each.namespace) and spec.job in ("", each.job_id)
    ]
    found.sort(key=lambda each: -each.modify_index)
    for each in found:
        yield indexes.isolate(Subject.deployment(each.id), _deployment, each, state)
    return len(found)


def _deployment(found: Deployment, state: State) -> Row:
    groups = found.task_groups.values()
    return (
        found.id,
        found.namespace,
        found.job_id,
        found.job_version,
        "promotable" if found.active and found.is_promotable else found.status.value,
        sum(group.healthy_allocs for group in groups),
        sum(group.desired_total for group in groups),
        sum(group.unhealthy_allocs for group in groups),
        state.calendar.day_ns(found.create_time_ns),
        found.status_description,
    )


# ---- services ----


_WORST_FIRST = (Health.FAILING, Health.PENDING, Health.WARNING, Health.PASSING)


def _services(state: State, spec: ViewSpec, is_shown: Shown, indexes: Indexes, now_ns: int) -> Rows:
    found = [key for key in state.services.names() if is_shown(key[0])]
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
            next((str(each) for each in _WORST_FIRST if counts[each]), "unchecked"),
            len(instances) - counts[Health.FAILING] - counts[Health.PENDING],
            len(instances),
            ", ".join(sorted({tag for each in instances for tag in each.tags})),
        )
    return len(found)


TABLES = {
    "services": Table(
        ("id", "name", "namespace", "job", "status", "working", "instances", "tags"), "read-services", _services
    ),
    "jobs": Table(
        ("id", "namespace", "type", "status", "running", "wanted", "missing", "queued", "failed",
         "version", "submitted"),
        "list-jobs", _jobs,
    ),
    "allocs": Table(
        ("id", "name", "namespace", "job", "node", "status", "desired", "health", "restarts", "version",
         "created", "node_id", "cpu", "memory"),
        "read-job", _allocs,
    ),
    "nodes": Table(
        ("id", "name", "datacenter", "pool", "class", "status", "cpu", "memory", "allocs", "version",
         "cpu_total", "memory_total"),
        "node:read", _nodes
    ),
    "evals": Table(
        ("id", "namespace", "job", "type", "trigger", "status", "priority", "not_placed", "created"),
        "read-job", _evals
    ),
    "deployments": Table(
        ("id", "namespace", "job", "version", "status", "healthy", "wanted", "unhealthy", "created",
         "description"),
        "read-job", _deployments,
    ),
}  # fmt: skip


def matcher(search: str) -> Callable[[Sequence[object]], bool]:
    """Whether the text is found in a row, as a regular expression if it is one."""
    if search.isascii() and search.replace("-", "").isalnum():
        # the usual search, which is much faster without a regular expression
        word = search.lower()
        return lambda row: any(isinstance(cell, str) and word in cell.lower() for cell in row)
    try:
        pattern = compile_re2(search, case_sensitive=False)
    except ValueError:
        pattern = compile_re2(search, case_sensitive=False, literal=True)

    def matches(row: Sequence[object]) -> bool:
        return any(isinstance(cell, str) and pattern.search(cell) is not None for cell in row)

    return matches
