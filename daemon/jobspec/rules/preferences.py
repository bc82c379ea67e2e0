"""Rules for affinities and spread blocks. Pure."""

from collections import Counter
from collections.abc import Sequence

from daemon.jobspec.rules.constraints import OPERATORS, check_comparison, check_target
from daemon.jobspec.rules.problem import Report
from daemon.model.enums import JobType
from daemon.model.job import Job
from daemon.model.policies import Affinity, Spread

_OPERATORS = tuple(
    name for name in OPERATORS if not name.startswith("distinct_") and name not in ("is_set", "is_not_set")
)


def check_preferences(job: Job, report: Report) -> None:
    """Check the affinities and spreads of the job, and whether its type supports them at all."""
    check_affinities(job.affinities, report)
    check_spreads(job.spreads, report)
    groups = job.task_groups
    has_task_affinities = any(task.affinities for group in groups for task in group.tasks)
    used_blocks = {
        "affinity": bool(job.affinities) or any(group.affinities for group in groups) or has_task_affinities,
        "spread": bool(job.spreads) or any(group.spreads for group in groups),
    }
    for name, is_used in used_blocks.items():
        if not is_used:
            continue
        if job.type is JobType.SYSTEM:
            report.error("", f"{name} is not allowed in a system job, which runs on every feasible node")
        elif job.type is JobType.SYSBATCH:
            report.warn("", f"{name} has no effect: a sysbatch job runs on every feasible node")


def check_affinities(affinities: Sequence[Affinity], report: Report) -> None:
    """Check every affinity of a job, group or task."""
    for at, each in enumerate(affinities):
        inner = report.below(f"affinity[{at}]")
        check_comparison("affinity", each.l_target, each.operand, each.r_target, _OPERATORS, inner)
        fits = -100 <= each.weight <= 100 and each.weight != 0
        inner.need(fits, "weight", f"weight must be between -100 and 100 and not 0, got {each.weight}")


def check_spreads(spreads: Sequence[Spread], report: Report) -> None:
    """Check every spread block of a job or group."""
    for at, each in enumerate(spreads):
        inner = report.below(f"spread[{at}]")
        is_interpolated = each.attribute.startswith("${") and each.attribute.endswith("}")
        advice = 'e.g. attribute = "${node.datacenter}"'
        inner.need(
            is_interpolated,
            "attribute",
            "a spread needs an attribute whose value differs between nodes",
            advice,
        )
        check_target("attribute", each.attribute, inner)
        inner.need(1 <= each.weight <= 100, "weight", f"weight must be between 1 and 100, not {each.weight}")
        percents = [target.percent for target in each.spread_target]
        inner.need(all(0 <= percent <= 100 for percent in percents), "", "percent must be between 0 and 100")
        total = sum(percents)
        inner.need(total <= 100, "", f"the percentages of a spread add up to {total}, more than 100")
        for value, times in Counter(target.value for target in each.spread_target).items():
            inner.need(times == 1, "", f'target "{value}" is given {times} times')
            inner.need(bool(value), "", "a target needs a value")
