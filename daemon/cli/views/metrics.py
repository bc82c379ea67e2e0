"""Explains from the scheduler's counts why a group was not placed. Pure."""

from collections.abc import Mapping, Sequence

from daemon.cli.terminal.text import clean, many
from daemon.model.scheduling.metrics import AllocMetric


def failures(
    failed: Mapping[str, AllocMetric], explanations: Mapping[str, Sequence[str]] | None = None
) -> list[str]:
    """One block for each group that could not be placed completely, sorted by name."""
    lines: list[str] = []
    for group in sorted(failed):
        metric = failed[group]
        count = many(metric.coalesced_failures + 1, "allocation")
        lines.append(f'Task Group "{clean(group)}" (failed to place {count}):')
        explained = (explanations or {}).get(group, ())
        lines += [f"  * {clean(line)}" for line in metric_lines(metric, with_advice=not explained)]
        lines += [f"  {clean(line)}" for line in explained if line not in metric.quota_exhausted]
    return lines


def metric_lines(metric: AllocMetric, *, with_advice: bool = True) -> list[str]:
    """What excluded nodes, most general reason first; then the nearest miss, and what would help.

    `with_advice` is False when the servers' explanation already contains the advice.
    """
    lines = [f"Quota limit hit: {lack}" for lack in metric.quota_exhausted]
    if metric.nodes_evaluated == 0 and (metric.nodes_registered or not lines):
        lines.append("No nodes were eligible for evaluation")
    for datacenter, available in sorted(metric.nodes_available.items()):
        if available == 0:
            lines.append(f'No nodes are available in datacenter "{datacenter}"')
    lines += [f'Class "{name}": {_nodes(n)} excluded by filter' for name, n in _named(metric.class_filtered)]
    lines += [
        f'Constraint "{name}": {_nodes(n)} excluded by filter'
        for name, n in _most(metric.constraint_filtered)
    ]
    if metric.nodes_exhausted:
        lines.append(f"Resources exhausted on {_nodes(metric.nodes_exhausted)}")
    lines += [f'Class "{name}" exhausted on {_nodes(n)}' for name, n in _named(metric.class_exhausted)]
    lines += [f'Dimension "{name}" exhausted on {_nodes(n)}' for name, n in _most(metric.dimension_exhausted)]
    if not with_advice:
        return lines
    if metric.nearest_miss is not None and metric.nearest_miss.lacks:
        near = metric.nearest_miss
        name = near.node_name or near.node_id[:8]
        lines.append(f"Closest match: node {name}: {'; '.join(near.lacks)}")
    lines += [f"Suggestion: {suggestion}" for suggestion in metric.suggestions]
    return lines


def score_lines(metric: AllocMetric) -> list[str]:
    """The best nodes, each with its score and the parts whose mean the score is."""
    lines = []
    for score in metric.score_meta_data:
        parts = ", ".join(f"{clean(name)} {value:.3f}" for name, value in sorted(score.scores.items()))
        lines.append(f"{score.node_id[:8]}  {score.norm_score:.3f} = mean of {parts}")
    return lines


def _nodes(count: int) -> str:
    return many(count, "node")


def _named(classes: Mapping[str, int]) -> list[tuple[str, int]]:
    """Counts by node class, without nodes that have no class."""
    return [(name, count) for name, count in _most(classes) if name not in ("", "(none)")]


def _most(counts: Mapping[str, int]) -> list[tuple[str, int]]:
    return sorted(counts.items(), key=lambda item: (-item[1], item[0]))
