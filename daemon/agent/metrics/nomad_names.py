"""Nomad's names for the metrics that mean the same there, so that dashboards and alerts keep working. Pure."""

from collections.abc import Iterable, Iterator

from daemon.api.agent import Figure

#: our metric, with the value of its `status` or its only label that must match -> Nomad's names. The values of
#: several are added.
NOMAD_NAMES: dict[tuple[str, str], tuple[str, ...]] = {
    ("encamp_raft_last_index", ""): ("nomad.raft.lastIndex",),
    ("encamp_raft_applied_index", ""): ("nomad.raft.appliedIndex",),
    **{("encamp_jobs", each): (f"nomad.nomad.job_status.{each}",) for each in ("pending", "running", "dead")},
    **{
        ("encamp_evaluations", each): (f"nomad.nomad.broker.total_{each}",)
        for each in ("ready", "pending", "waiting")
    },
    **{
        ("encamp_job_allocations", each): (f"nomad.nomad.job_summary.{each}",)
        for each in ("queued", "starting", "running", "complete", "failed", "lost", "unknown")
    },
    ("encamp_evaluations", "outstanding"): ("nomad.nomad.broker.total_unacked",),
    ("encamp_evaluations", "blocked"): ("nomad.nomad.blocked_evals.total_blocked",),
    **{
        ("encamp_node_allocations", each): (f"nomad.client.allocations.{each}",)
        for each in ("pending", "running")
    },
    **{
        ("encamp_node_allocations", each): ("nomad.client.allocations.terminal",)
        for each in ("complete", "failed")
    },
    ("encamp_node_cpu_percent", ""): ("nomad.client.host.cpu.total_percent",),
    ("encamp_node_memory_bytes", "total"): ("nomad.client.host.memory.total",),
    ("encamp_node_memory_bytes", "available"): ("nomad.client.host.memory.available",),
    ("encamp_node_disk_bytes", "total"): ("nomad.client.host.disk.size",),
    ("encamp_node_disk_bytes", "used"): ("nomad.client.host.disk.used",),
    ("encamp_task_cpu_percent", ""): ("nomad.client.allocs.cpu.total_percent",),
    ("encamp_task_memory_bytes", ""): ("nomad.client.allocs.memory.rss", "nomad.client.allocs.memory.usage"),
    ("encamp_task_restarts_total", ""): ("nomad.client.allocs.restart",),
}


def under_nomad_names(figures: Iterable[Figure]) -> Iterator[Figure]:
    """The figures that Nomad has too, with its names and labels."""
    sums: dict[tuple[str, tuple[tuple[str, str], ...]], float] = {}
    for each in figures:
        selector = next(iter(each.labels)) if len(each.labels) == 1 else "status"
        word = each.labels.get(selector, "")
        labels = tuple(
            ("task_group" if k == "group" else k, v) for k, v in each.labels.items() if k != selector
        )
        for name in NOMAD_NAMES.get((each.name, word), ()):
            sums[name, labels] = sums.get((name, labels), 0.0) + each.value
    return (Figure(name=name, value=value, labels=dict(labels)) for (name, labels), value in sums.items())
