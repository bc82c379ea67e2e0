"""Explains in plain words why a group found no node. Pure.

Theory: the scheduler stores counts, the nearest miss and suggestions in the metric of each failed group. This module
turns them into sentences, the most important first, and says what would help.

Not here: fetching the data; printing (the command line indents and colours).
"""

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.wording import many

_SHORTAGES = {
    "cpu": "not enough free CPU",
    "memory": "not enough free memory",
    "disk": "not enough free disk",
    "allocations": "the node's allocation limit is reached",
    "ports": "too few free dynamic ports",
}


def explain_metric(job: Job, metric: AllocMetric) -> list[str]:
    """What excluded the nodes, the nearest miss, and what would help."""
    if metric.quota_exhausted:
        advice = "suggestion: raise the quota, request fewer resources, or stop other allocations that count towards it"
        nodes = explain_metric(job, replace(metric, quota_exhausted=())) if metric.nodes_registered else []
        return [*metric.quota_exhausted, advice, *nodes]
    lines = _location(job, metric)
    for reason, count in sorted(metric.constraint_filtered.items(), key=lambda item: (-item[1], item[0])):
        lines.append(f"{many(count, 'node')} excluded: {reason}")
    for dimension, count in sorted(metric.dimension_exhausted.items(), key=lambda item: (-item[1], item[0])):
        words = _SHORTAGES.get(dimension, f"{dimension} in use")
        lines.append(f"{many(count, 'node')} exhausted: {words}")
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
    total = many(metric.nodes_in_datacenters, "node")
    unavailable = sum(metric.nodes_not_ready.values())
    return [f"{unavailable} of {total} in the job's datacenters cannot accept new allocations: {states}"]
