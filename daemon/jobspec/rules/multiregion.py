"""Rules for the `multiregion` block. Pure."""

from collections import Counter

from daemon.jobspec.rules.problem import Report, step
from daemon.model.releases.multiregion import ON_FAILURE, Multiregion

REGIONS_MAX = 64


def check_multiregion(block: Multiregion, report: Report) -> None:
    """Check the block. The servers check the job as each region gets it."""
    message = f"a multiregion block needs between 1 and {REGIONS_MAX} regions"
    report.need(0 < len(block.regions) <= REGIONS_MAX, "", message, 'region "NAME" {}')
    strategy = report.below("strategy")
    strategy.need(block.strategy.max_parallel >= 0, "max_parallel", "max_parallel cannot be negative")
    message = f'on_failure cannot be "{block.strategy.on_failure}"'
    strategy.need(
        block.strategy.on_failure in ON_FAILURE, "on_failure", message, "one of: fail_all, fail_local"
    )
    seen: Counter[str] = Counter()
    for region in block.regions:
        seen[region.name] += 1
        inner = report.below(step("region", region.name, seen[region.name]))
        inner.need(bool(region.name), "", "a region needs a name")
        inner.need(seen[region.name] == 1, "", f'the region "{region.name}" is given twice')
        inner.need((region.count or 0) >= 0, "count", "count cannot be negative")
