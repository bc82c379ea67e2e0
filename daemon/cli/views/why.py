"""`job why`: the reasons, group by group, in plain words. Pure."""

from daemon.api.jobs import GroupWhy, JobWhyResponse
from daemon.cli.terminal.text import Report, Section, Spans, Styled, clean, title
from daemon.cli.views.metrics import metric_lines


def why(answer: JobWhyResponse) -> Report:
    """The headline, then the groups with their missing allocations and the reasons."""
    style = "green" if answer.ok and answer.health in ("", "healthy", "complete") else "yellow"
    headline = answer.headline or (
        "all requested allocations are running" if answer.ok else f"status {answer.status}"
    )
    lines: Report = [Spans(f'Job "{clean(answer.id)}": ', Styled(clean(headline), style))]
    for group in answer.groups:
        lines += _group(group)
    for text in (*answer.waits, *answer.notes):
        lines += ["", clean(text)]
    if answer.blocked_eval:
        lines += ["", f"Evaluation {answer.blocked_eval[:8]} is blocked until capacity becomes available."]
    return lines


def _counts(group: GroupWhy) -> str:
    running = group.running - group.canaries
    heading = f"{running} of {group.desired} running"
    if group.canaries:
        heading += f", plus {group.canaries} {'canary' if group.canaries == 1 else 'canaries'}"
    if (done := group.desired - running - group.missing) > 0:
        heading += f", {done} complete"
    if group.missing:
        heading += f", {group.missing} missing"
    return heading


def _run(group: GroupWhy) -> str:
    """How far a migration is. Counts would read as if it should be running."""
    if group.running:
        return "it is running now"
    if not group.desired:
        return "this version does not run it"
    return "it has not completed" if group.missing else "it has completed"


def _group(group: GroupWhy) -> Report:
    standing = f"runs once; {_run(group)}" if group.once else _counts(group)
    heading = f'Group "{clean(group.group)}": {standing}'
    reasons = list(group.lines)
    if not reasons and group.metric is not None and group.missing:
        reasons = metric_lines(group.metric)
    if group.autoscaling:
        reasons.append(f"Autoscaling: {group.autoscaling}.")
    return [Section(title(heading), [f"  {clean(reason)}" for reason in reasons])]
