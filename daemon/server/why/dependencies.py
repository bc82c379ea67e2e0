"""What `job why` says about groups that wait for others, or that have given up. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from daemon.api.jobs import GroupWhy, JobWhyResponse
from daemon.dependencies.gates import Gates
from daemon.model.enums import EvalStatus
from daemon.model.evaluation import Evaluation
from daemon.model.job import Job
from daemon.state.state import State


def with_dependencies(
    state: State,
    job: Job,
    groups: Sequence[GroupWhy],
    evals: Sequence[Evaluation],
    now_ns: int,
    explain: Callable[[Job], JobWhyResponse],
) -> list[GroupWhy]:
    """Add the chain of causes. `evals`: the newest first. `explain`: the answer for another job, without its chains."""
    latest = next((each for each in evals if each.status in (EvalStatus.BLOCKED, EvalStatus.COMPLETE)), None)
    gates, found = Gates(state, job.namespace, now_ns), []
    for group, shown in zip(job.task_groups, groups, strict=True):
        if latest is not None and group.name in latest.abandoned:
            reason = latest.abandoned[group.name]
            shown = replace(shown, lines=(f"It will not run: {reason}", *shown.lines), abandoned=reason)
        elif (
            latest is not None and group.name in latest.awaited and (gate := gates.of(job, group)) is not None
        ):
            lines = [f"It waits: {gate.chain[0]}", *(f"  because {link}" for link in gate.chain[1:])]
            # the groups of this job have their own sections
            if (
                gate.cause is not None
                and gate.cause[0] != job.id
                and (other := state.job(job.namespace, gate.cause[0]))
            ):
                cause = next(each for each in explain(other).groups if each.group == gate.cause[1])
                lines += [f"    {line}" for line in cause.lines]
            shown = replace(shown, lines=(*lines, *shown.lines), waits_for=gate.chain)
        found.append(shown)
    return found
