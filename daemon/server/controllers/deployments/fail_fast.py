"""Decides whether the tasks of a deployment fail in such a way that waiting for its deadline is useless. Pure.

Theory: a task that has used up its restarts has had every chance that its job allows. If there is a version to revert
to, that is enough. If there is none, nothing would run after the end of the deployment. So replacements continue until
several have failed in the same way, because what the tasks wait for may still become available.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from daemon.health.conditions import condition_in
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job
from daemon.model.monitoring.condition import Cause

#: how many allocations of an instance must fail in the same way: with a version to revert to, and without one.
SAME_BEFORE_REVERT, SAME = 2, 3


def hopeless_allocs(
    job: Job, allocs: list[Allocation], reverting_groups: set[str]
) -> Iterator[tuple[Allocation, str]]:
    """The allocations that end their deployment, each with the reason. `allocs`: all of that deployment."""
    failed = (alloc for alloc in allocs if alloc.client_status is ClientStatus.FAILED)
    failures = {alloc.id: _failure(job, alloc) for alloc in failed}
    counts = Counter(failures.values())
    for alloc in allocs:
        if alloc.server_terminal or alloc.next_allocation:
            continue
        reverts = alloc.task_group in reverting_groups
        # the restarts of a healthy allocation may be older than the deployment, or the fault of its node
        was_healthy = alloc.deployment_status is not None and alloc.deployment_status.healthy
        crash = (
            condition_in(job, alloc).crash
            if reverts and not was_healthy and not _has_probation(job, alloc)
            else None
        )
        count = counts[failures[alloc.id]] if alloc.id in failures else 0
        if crash is not None and crash.is_out_of_restarts:
            task = f"task {crash.task!r} of allocation {alloc.id[:8]}"
            yield alloc, f"{task} has used up its restarts: {crash.message}"
        elif count >= (SAME_BEFORE_REVERT if reverts else SAME):
            yield alloc, f"{count} allocations failed in the same way: {cause_of(job, alloc)}"


def _has_probation(job: Job, alloc: Allocation) -> bool:
    """Then `probation.py` judges its crashes, and leaves out those for which its driver is to blame."""
    group = job.group(alloc.task_group)
    return group is not None and not group.once and group.update is not None and group.update.probation_ns > 0


def _failure(job: Job, alloc: Allocation) -> tuple[object, ...]:
    """Equal for the allocations of one instance that have failed in the same way."""
    condition = condition_in(job, alloc)
    if condition.cause is Cause.NONE or job.type is JobType.SYSTEM:
        return (alloc.id,)  # nothing is known, or its node may be to blame
    crash = condition.crash if condition.cause is Cause.CRASH else None
    ending = (crash.task, crash.exit_code, crash.signal) if crash is not None else ()
    return alloc.name, condition.cause, ending


def cause_of(job: Job | None, alloc: Allocation) -> str:
    """Why an allocation has failed or is unhealthy; "": its node has given no reason."""
    return condition_in(job, alloc).explanation


def why_unhealthy(job: Job | None, allocs: Iterable[Allocation]) -> str:
    """The first cause among the unhealthy ones of these allocations, in brackets, or "" if none is known."""
    unhealthy = (alloc for alloc in allocs if alloc.is_unhealthy)
    oldest_first = sorted(unhealthy, key=lambda alloc: (alloc.create_index, alloc.name))
    causes = (cause_of(job, alloc) for alloc in oldest_first)
    return next((f" ({cause})" for cause in causes if cause), "")
