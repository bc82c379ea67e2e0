"""`job why`: the reasons, group by group, in plain words. Pure."""

from __future__ import annotations

from daemon.api.jobs import GroupWhy, JobWhyResponse
from daemon.cli.text import clean, paint, title
from daemon.cli.views.metrics import metric_lines


def why(answer: JobWhyResponse, *, color: bool = False) -> list[str]:
    """The headline, then the groups with their missing allocations and the reasons."""
    style = "green" if answer.ok and answer.health in ("", "healthy", "complete") else "yellow"
    headline = answer.headline or (
        "all requested allocations are running" if answer.ok else f"status {answer.status}"
    )
    lines = [f'Job "{clean(answer.id)}": {paint(clean(headline), style, color)}']
    for group in answer.groups:
        lines += _group(group, color)
    if answer.blocked_eval:
        lines += ["", f"Evaluation {answer.blocked_eval[:8]} is blocked until capacity becomes available."]
    return lines


def _group(group: GroupWhy, color: bool) -> list[str]:
    running = group.running - group.canaries
    heading = f'Group "{clean(group.group)}": {running} of {group.desired} running'
    if group.canaries:
        heading += f", plus {group.canaries} {'canary' if group.canaries == 1 else 'canaries'}"
    if (done := group.desired - running - group.missing) > 0:
        heading += f", {done} done"
    if group.missing:
        heading += f", {group.missing} missing"
    lines = ["", title(heading, color=color)]
    reasons = list(group.lines)
    if not reasons and group.metric is not None and group.missing:
        reasons = metric_lines(group.metric)
    lines += [f"  {clean(reason)}" for reason in reasons]
    return lines
