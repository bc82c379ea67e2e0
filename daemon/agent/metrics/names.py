"""The table of metrics: name, kind, meaning. docs/manual/metrics.md shows it to users. Pure.

Names follow the conventions of Prometheus: base units, and `_total` at the end of counters.
"""

from typing import NamedTuple

from daemon.api.agent import Figure


class Metric(NamedTuple):
    """One metric. `labels`: names of its labels, in order."""

    kind: str
    help: str
    labels: tuple[str, ...] = ()


_TASK = ("namespace", "job", "group", "task", "alloc_id")
_ROUTE = (*_TASK[:2], "route")
_LINK = ("direction", "source", "destination", "alloc_id")

METRICS: dict[str, Metric] = {
    # every agent
    "encamp_info": Metric(
        "gauge", "Always 1; the labels describe the agent", ("version", "region", "datacenter")
    ),
    "encamp_certificate_remaining_seconds": Metric(
        "gauge", "Time until the HTTPS certificate expires, if there is one"
    ),
    "encamp_uptime_seconds": Metric("gauge", "Time since the start of the agent"),
    "encamp_cpu_seconds_total": Metric(
        "counter", "CPU time of the agent, without its worker processes and tasks"
    ),
    "encamp_memory_bytes": Metric("gauge", "Resident memory of the agent"),
    "encamp_open_files": Metric("gauge", "Open file descriptors of the agent"),
    "encamp_open_files_max": Metric("gauge", "The most file descriptors that the agent may open"),
    "encamp_loop_late_seconds_total": Metric(
        "counter", "Sum of the event loop's delays, measured four times a second"
    ),
    "encamp_loop_late_max_seconds": Metric(
        "gauge", "Longest delay of the event loop in the last one to two minutes"
    ),
    "encamp_gc_pause_seconds_total": Metric(
        "counter", "Time in which Python's garbage collector stopped the agent"
    ),
    "encamp_gc_pauses_total": Metric("counter", "Number of garbage collector pauses"),
    "encamp_gc_pause_max_seconds": Metric("gauge", "Longest GC pause in the last one to two minutes"),
    # servers
    "encamp_raft_is_leader": Metric("gauge", "1 if this server is the leader"),
    "encamp_raft_has_leader": Metric("gauge", "1 if this server knows a leader"),
    "encamp_raft_term": Metric("gauge", "Raft term; it increases with each election"),
    "encamp_raft_last_index": Metric("gauge", "Index of the last log entry"),
    "encamp_raft_commit_index": Metric("gauge", "Index of the last committed entry"),
    "encamp_raft_applied_index": Metric("gauge", "Index of the last applied entry"),
    "encamp_raft_queued": Metric("gauge", "Proposals that wait for the log"),
    "encamp_raft_fault": Metric(
        "gauge", "1 if this server cannot write its log any more, or its disk is full"
    ),
    # the leader
    "encamp_nodes": Metric("gauge", "Nodes", ("status", "eligibility")),
    "encamp_nodes_held": Metric(
        "gauge", "Lost nodes whose replacement is delayed, because many nodes were lost at once"
    ),
    "encamp_jobs": Metric("gauge", "Jobs, without launches of periodic and parameterized ones", ("status",)),
    "encamp_alerts": Metric("gauge", "Current alerts that are not silenced", ("kind", "severity")),
    "encamp_job_instances": Metric(
        "gauge",
        "Instances that are wanted, available, or expected from planned work",
        ("namespace", "job", "state"),
    ),
    "encamp_job_health": Metric(
        "gauge", "Always 1; a label has the health of the job", ("namespace", "job", "health")
    ),
    "encamp_job_allocations": Metric(
        "gauge", "Allocations of a group by status", ("namespace", "job", "group", "status")
    ),
    "encamp_job_last_failure_timestamp_seconds": Metric(
        "gauge", "When a task of the job or its launches last failed, within seven days", ("namespace", "job")
    ),
    "encamp_job_last_success_timestamp_seconds": Metric(
        "gauge", "When a launch of the job last completed", ("namespace", "job")
    ),
    "encamp_job_launch_overdue_seconds": Metric(
        "gauge",
        "For how long the due launches of a periodic job have been skipped or waiting",
        ("namespace", "job"),
    ),
    "encamp_jobs_without_metrics": Metric("gauge", "Jobs beyond `telemetry.max_jobs`"),
    "encamp_allocations": Metric(
        "gauge", "Allocations of all jobs; `queued` ones have not been placed", ("status",)
    ),
    "encamp_evaluations": Metric("gauge", "Evaluations that are not done, by where they wait", ("state",)),
    "encamp_launches_waiting": Metric("gauge", "Launched jobs that are queued by max_running"),
    "encamp_plans_total": Metric("counter", "Plans of the scheduler"),
    "encamp_plan_conflicts_total": Metric("counter", "Plans that conflicted with another plan"),
    "encamp_plan_conflict_ratio": Metric("gauge", "Share of recent plans that conflicted"),
    "encamp_workers": Metric("gauge", "Worker processes that run the scheduler"),
    "encamp_workers_replaced_total": Metric(
        "counter", "Worker processes that were replaced because they died or hung"
    ),
    "encamp_requests_refused_total": Metric(
        "counter", "Requests that were refused because the leader was busy"
    ),
    # nodes
    "encamp_node_allocations": Metric("gauge", "Allocations on this node", ("status",)),
    "encamp_node_loop_failures_total": Metric(
        "counter", "Internal errors after which a loop was restarted", ("loop",)
    ),
    "encamp_node_cpu_percent": Metric("gauge", "CPU use of the machine"),
    "encamp_node_memory_bytes": Metric("gauge", "Memory of the machine", ("state",)),
    "encamp_node_disk_bytes": Metric("gauge", "Disk of the allocations", ("state",)),
    "encamp_task_cpu_percent": Metric("gauge", "CPU use of a running task, in percent of one core", _TASK),
    "encamp_task_memory_bytes": Metric("gauge", "Resident memory of a running task", _TASK),
    "encamp_task_restarts_total": Metric("counter", "Restarts of a task", _TASK),
    "encamp_route_requests_total": Metric("counter", "Requests for a route, on this ingress node", _ROUTE),
    "encamp_route_errors_total": Metric("counter", "Its responses with a 5xx status", _ROUTE),
    "encamp_route_timed_requests_total": Metric("counter", "Its requests other than WebSockets", _ROUTE),
    "encamp_route_request_seconds_total": Metric(
        "counter", "The total duration of its timed requests", _ROUTE
    ),
    "encamp_connect_open_connections": Metric("gauge", "Open connections in the service mesh", _LINK),
    "encamp_connect_connections_total": Metric(
        "counter", "Connections in the service mesh: `accepted`, `denied` or `failed`", (*_LINK, "result")
    ),
    "encamp_connect_sent_bytes_total": Metric("counter", "Data from the source to the destination", _LINK),
    "encamp_connect_received_bytes_total": Metric(
        "counter", "Data from the destination to the source", _LINK
    ),
}


def figure(name: str, value: float, *labels: object) -> Figure:
    """One value of a metric of the table, with the values of its labels in order."""
    return Figure(
        name=name, value=float(value), labels=dict(zip(METRICS[name].labels, map(str, labels), strict=True))
    )
