"""Reads the current values of all metrics: of the process, of the server role, and of the node role."""

import asyncio
import os
import resource
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from daemon.agent.loop_lag import LoopLag
from daemon.agent.metrics.names import METRICS, figure
from daemon.api.agent import Figure
from daemon.model.errors import EncampError, Unavailable
from daemon.model.networking.connect import Traffic
lazy from daemon.agent.metrics.jobs import by_importance, of_job
lazy from daemon.model.monitoring.alert import KINDS
lazy from daemon.node.agent import NodeAgent
lazy from daemon.node.runner.alloc_runner import AllocRunner
lazy from daemon.node.runner.status import client_status
lazy from daemon.node.serve.stats import host_usage, task_usage
lazy from daemon.server.server import Server
lazy from daemon.state.state import State
lazy from plugins.loops import FAILURES

#: rows that are counted in one turn of the event loop: a few milliseconds.
_IN_A_TURN = 500
#: tasks whose drivers are asked at the same time.
_AT_ONCE = 16


def of_process(pulse: LoopLag, started_s: float) -> Iterator[Figure]:
    now_s = time.monotonic()
    used = resource.getrusage(resource.RUSAGE_SELF)
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    late, pauses = pulse.lag, pulse.collections
    yield figure("encamp_uptime_seconds", now_s - started_s)
    yield figure("encamp_cpu_seconds_total", used.ru_utime + used.ru_stime)
    yield figure("encamp_memory_bytes", pages * resource.getpagesize())
    yield figure("encamp_open_files", len(os.listdir("/proc/self/fd")))
    yield figure("encamp_open_files_max", resource.getrlimit(resource.RLIMIT_NOFILE)[0])
    yield figure("encamp_loop_late_seconds_total", late.total_s)
    yield figure("encamp_loop_late_max_seconds", late.recent_s(now_s))
    yield figure("encamp_gc_pause_seconds_total", pauses.total_s)
    yield figure("encamp_gc_pauses_total", pauses.count)
    yield figure("encamp_gc_pause_max_seconds", pauses.recent_s(now_s))


async def of_server(server: Server, jobs_max: int) -> list[Figure]:
    """The server role. What concerns the whole cluster comes from the leader alone, so that sums are right."""
    stats: dict[str, dict[str, Any]] = server.stats()
    found = list(_of_log(stats))
    if "evaluation" in stats:
        found += [
            *await of_cluster(server.context.state),
            *_of_leader(stats),
            *await _of_jobs(server, jobs_max),
            *await _of_alerts(server),
        ]
    return found


async def _of_alerts(server: Server) -> list[Figure]:
    try:
        alerts = await server.leader.alerts.current()
    except EncampError:  # the leadership has just ended
        return []
    counts = Counter((each.kind, each.critical) for each in alerts if not each.silenced_until_ns)
    return [
        figure("encamp_alerts", counts[kind, severity == "critical"], kind, severity)
        for kind in KINDS
        for severity in ("critical", "warning")
    ]


async def _of_jobs(server: Server, limit: int) -> list[Figure]:
    state = server.context.state
    health = await server.context.health_of_jobs() if limit > 0 else {}
    # the launches of a purged parent have a health of their own
    health = {key: each for key, each in health.items() if (job := state.job(*key)) and not job.parent_id}
    found = [figure("encamp_jobs_without_metrics", max(0, len(health) - limit))] if health else []
    async for keys in _in_turns(by_importance(state, health)[:limit]):
        for job in filter(None, (state.job(*key) for key in keys)):
            found += of_job(state, job, health[job.key], server.context.clock.now_ns())
    return found


def _of_log(stats: dict[str, dict[str, Any]]) -> Iterator[Figure]:
    log = stats["log"]
    yield figure("encamp_raft_is_leader", log["role"] == "leader")
    yield figure("encamp_raft_has_leader", bool(log["leader"]))
    yield figure("encamp_raft_term", log["term"])
    yield figure("encamp_raft_last_index", log["last_index"])
    yield figure("encamp_raft_commit_index", log["commit_index"])
    yield figure("encamp_raft_applied_index", log["applied_index"])
    yield figure("encamp_raft_queued", log["queued"])
    yield figure("encamp_raft_fault", bool(log["fault"] or log["is_full"]))


def _of_leader(stats: dict[str, dict[str, Any]]) -> Iterator[Figure]:
    for state in ("ready", "outstanding", "pending", "waiting", "failed"):
        yield figure("encamp_evaluations", stats["broker"][state], state)
    yield figure("encamp_evaluations", stats["blocked"]["captured"] + stats["blocked"]["escaped"], "blocked")
    yield figure("encamp_launches_waiting", stats["launches"]["waiting"])
    yield figure("encamp_requests_refused_total", stats["launches"]["refused_busy"])
    work = stats["evaluation"]
    yield figure("encamp_plans_total", work["plans"])
    yield figure("encamp_plan_conflicts_total", work["conflicts"])
    yield figure("encamp_plan_conflict_ratio", work["conflict_rate"])
    yield figure("encamp_workers", work["workers"])
    yield figure("encamp_workers_replaced_total", work["workers_replaced"])


async def of_cluster(state: State) -> list[Figure]:
    """Nodes, jobs and allocations, counted. A large cluster is counted in turns, between which others are served."""
    nodes: Counter[tuple[str, str]] = Counter()
    held = 0
    async for some in _in_turns(state.nodes()):
        held += sum(node.held for node in some)
        nodes.update((str(node.status), str(node.scheduling_eligibility)) for node in some)
    jobs: Counter[str] = Counter()
    allocs: Counter[str] = Counter()
    async for batch in _in_turns(state.jobs()):
        jobs.update(str(job.status) for job in batch if not job.parent_id)
        for job in batch:
            for group in state.summary(job.namespace, job.id).summary.values():
                allocs.update({name: getattr(group, name) for name in group.__struct_fields__})
    return [
        *(figure("encamp_nodes", count, *labels) for labels, count in sorted(nodes.items())),
        figure("encamp_nodes_held", held),
        *(figure("encamp_jobs", count, status) for status, count in sorted(jobs.items())),
        *(figure("encamp_allocations", count, status) for status, count in sorted(allocs.items())),
    ]


async def _in_turns[T](items: Iterable[T]) -> AsyncIterator[list[T]]:
    # the state may change between two turns: what is counted is what was there at the beginning
    kept = list(items)
    for start in range(0, len(kept), _IN_A_TURN):
        yield kept[start : start + _IN_A_TURN]
        await asyncio.sleep(0)


async def of_node(node: NodeAgent, *, with_tasks: bool) -> list[Figure]:
    """The node role: its allocations, the machine, and each running task."""
    runners = list(node.runners.values())
    counts = Counter(str(client_status(runner.core)) for runner in runners)
    found = [figure("encamp_node_allocations", count, status) for status, count in sorted(counts.items())]
    found += [
        figure("encamp_node_loop_failures_total", count, kind) for kind, count in sorted(FAILURES.items())
    ]
    host = await host_usage(node.config.alloc_path)
    found += [
        figure("encamp_node_cpu_percent", host.cpu_percent),
        figure("encamp_node_memory_bytes", host.memory_total_bytes, "total"),
        figure("encamp_node_memory_bytes", host.memory_available_bytes, "available"),
        figure("encamp_node_disk_bytes", host.disk_total_bytes, "total"),
        figure("encamp_node_disk_bytes", host.disk_used_bytes, "used"),
    ]
    with suppress(Unavailable):  # the proxy is being restarted, and its counters with it
        found += _of_mesh((await node.traffic()).traffic)
    for labels, (total, errors, timed, duration_us, *_) in (
        node.ingress.totals.items() if node.ingress else ()
    ):
        found += [
            figure("encamp_route_requests_total", total, *labels),
            figure("encamp_route_errors_total", errors, *labels),
            figure("encamp_route_timed_requests_total", timed, *labels),
            figure("encamp_route_request_seconds_total", duration_us / 1e6, *labels),
        ]
    if with_tasks:
        turns = asyncio.Semaphore(_AT_ONCE)
        alive = [runner for runner in runners if not runner.done.is_set()]
        for each in await asyncio.gather(*(_of_tasks(runner, turns) for runner in alive)):
            found += each
    return found


def _of_mesh(traffic: Iterable[Traffic]) -> Iterator[Figure]:
    for each in traffic:
        labels = each.direction, each.source, each.destination, each.alloc_id
        yield figure("encamp_connect_open_connections", each.open, *labels)
        for result, count in (
            ("accepted", each.connections),
            ("denied", each.denied),
            ("failed", each.failed),
        ):
            yield figure("encamp_connect_connections_total", count, *labels, result)
        yield figure("encamp_connect_sent_bytes_total", each.sent_bytes, *labels)
        yield figure("encamp_connect_received_bytes_total", each.received_bytes, *labels)


async def _of_tasks(runner: AllocRunner, turns: asyncio.Semaphore) -> list[Figure]:
    async with turns:
        used = await task_usage(runner, 0)
    alloc = runner.placed.alloc
    found = []
    for name, task in runner.core.tasks.items():
        labels = (alloc.namespace, alloc.job_id, alloc.task_group, name, alloc.id)
        found.append(figure("encamp_task_restarts_total", task.record.state.restarts, *labels))
        if name in used:
            found.append(figure("encamp_task_cpu_percent", used[name].cpu_percent, *labels))
            found.append(figure("encamp_task_memory_bytes", used[name].memory_rss_bytes, *labels))
    return found


def by_name(figures: Iterable[Figure]) -> dict[str, list[Figure]]:
    """The figures of each metric, in the order of the table."""
    found: dict[str, list[Figure]] = {name: [] for name in METRICS}
    for each in figures:
        found.setdefault(each.name, []).append(each)
    return {name: each for name, each in found.items() if each}
