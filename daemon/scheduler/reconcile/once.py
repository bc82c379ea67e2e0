"""Groups of a service job that run once: which of their ended allocations still count. Pure.

Theory: a completed allocation keeps its name, as in a batch job, until a new version changes what it would run. One
that has failed, or that a user has stopped, keeps it until the next deployment.
"""

from collections.abc import Callable, Iterable

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.releases.migrations import was_stopped
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.decision import Stop
from daemon.scheduler.reconcile.facts import GroupFacts


def without_outdated(
    allocs: Iterable[Allocation], is_changed: Callable[[Allocation], bool]
) -> list[Allocation]:
    """The allocations, without the completed or stopped ones whose work must be done again."""
    ordered = sorted(allocs, key=lambda alloc: alloc.create_index)
    newest = {alloc.name: alloc.id for alloc in ordered}
    return [
        alloc
        for alloc in ordered
        if not _is_over(alloc) or (newest[alloc.name] == alloc.id and not is_changed(alloc))
    ]


def _is_over(alloc: Allocation) -> bool:
    return alloc.client_status == ClientStatus.COMPLETE or (alloc.server_terminal and was_stopped(alloc))


def that_count(at: GroupFacts, allocs: Iterable[Allocation]) -> list[Allocation]:
    """The allocations that keep their names in this pass."""
    counting = []
    for alloc in without_outdated(allocs, at.job.changed):
        if not (was_stopped(alloc) and at.job.is_of_earlier_attempt(alloc)):
            counting.append(alloc)
        elif not alloc.terminal:
            at.decision.stops.append(Stop(alloc, StopReason.REQUEST))
    return counting
