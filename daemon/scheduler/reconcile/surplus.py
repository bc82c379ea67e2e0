"""Chooses the allocations that stop because there are more than the job asks for. Pure.

Theory: first, all old allocations stop whose names promoted canaries have taken. If there are still too many, these
stop next: failed ones that would be replaced, then those that are moving, then numbers beyond the count, duplicates of
a number, and the highest numbers. With the disruption budget, numbers beyond the count come before all of these, and
surplus instances that serve stay until the remaining ones are available.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.scheduling.disruption import Availability, Disruption
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.decision import Stop
from daemon.scheduler.reconcile.deployments import DeploymentLimits
from daemon.scheduler.reconcile.facts import GroupFacts
from daemon.scheduler.reconcile.failures import Ended

#: finished, or unreachable: stopping these would not help.
_KEPT = (ClientStatus.COMPLETE, ClientStatus.UNKNOWN)


def stop_surplus(at: GroupFacts, ended: Ended) -> None:
    """Take the surplus out of the group's sets, and stop as much of it as the group can spare now."""
    sets = at.sets
    count = at.group.count
    at.pacing.forget_stopped()
    retiring = []
    for pool in (sets.untainted, sets.migrate):
        retiring += taken_over(pool, at.deployment, at.job.job.job_modify_index)
    if at.pacing.paces_updates:
        retiring += _take_outdated_duplicates((sets.untainted, sets.migrate))
    for alloc in retiring:
        if at.pacing.may_retire(alloc):
            at.decision.stops.append(Stop(alloc, StopReason.CANARY_PROMOTED))
    pools = (ended.renew, ended.now, sets.migrate, sets.untainted)
    unknown = sum(alloc.client_status == ClientStatus.UNKNOWN for alloc in sets.untainted)
    excess = sum(map(len, pools)) + at.finished.bit_count() - unknown - count
    if excess > 0 and at.pacing.paces_updates:
        surplus = _take_beyond_count(pools, excess, count)
        surplus += take_surplus(pools, excess - len(surplus), count)
        _stop_unless_needed(at, surplus)
        _repair_remaining(at, ended)
    else:
        at.decision.stops.extend(
            Stop(alloc, StopReason.SURPLUS) for alloc in take_surplus(pools, excess, count)
        )
    at.pacing.forget_stopped()


def _take_beyond_count(pools: tuple[list[Allocation], ...], excess: int, count: int) -> list[Allocation]:
    beyond = [[alloc for alloc in pool if alloc.index >= count] for pool in pools]
    taken = take_surplus(beyond, excess, count)
    for pool in pools:
        _remove(pool, taken)
    return taken


def _take_outdated_duplicates(pools: tuple[list[Allocation], ...]) -> list[Allocation]:
    """A promoted canary leaves one if its deployment is superseded before the old instance can be spared."""
    if len({alloc.name for pool in pools for alloc in pool}) == sum(map(len, pools)):
        return []
    running = [
        alloc
        for pool in pools
        for alloc in pool
        if alloc.client_status is ClientStatus.RUNNING and not (alloc.terminal or alloc.is_canary)
    ]
    newest = {
        alloc.name: alloc.job_spec_index for alloc in sorted(running, key=lambda each: each.job_spec_index)
    }
    taken = [alloc for alloc in running if alloc.job_spec_index < newest[alloc.name]]
    for pool in pools:
        _remove(pool, taken)
    return taken


def _stop_unless_needed(at: GroupFacts, surplus: list[Allocation]) -> None:
    """One serving instance stays for each remaining one that is not available."""
    remaining = (*at.sets.untainted, *at.sets.migrate)
    ready = [
        alloc
        for alloc in remaining
        if at.pacing.status(alloc) is Availability.AVAILABLE or alloc.client_status is ClientStatus.COMPLETE
    ]
    lacking = max(0, at.group.count - len(ready))
    serving = [alloc for alloc in reversed(surplus) if at.pacing.is_serving(alloc)]
    serving.sort(key=lambda alloc: at.pacing.status(alloc) is not Availability.AVAILABLE)
    kept = {alloc.id for alloc in serving[:lacking]}
    if kept:
        at.pacing.hold(Disruption.SCALE_DOWN)
    at.decision.stops.extend(Stop(alloc, StopReason.SURPLUS) for alloc in surplus if alloc.id not in kept)
    at.pacing.forget_stopped()


def _repair_remaining(at: GroupFacts, ended: Ended) -> None:
    """Replace the remaining instances that are failing, unless an update will. Their replacements get no second try."""
    candidates = [alloc for alloc in at.sets.untainted if alloc.create_index < at.job.job.modify_index]
    if at.deployment.open:
        candidates = [alloc for alloc in candidates if not at.job.changed(alloc)]
    ended.repair = at.pacing.repairs(candidates)
    if at.decision.budget_wait:
        # their reschedule policy may allow no replacement for a long time, or none at all
        ended.repair += [alloc for alloc in candidates if alloc.client_status is ClientStatus.FAILED]
    _remove(at.sets.untainted, ended.repair)
    repaired = {alloc.id for alloc in ended.repair}
    ended.later = [(due, alloc) for due, alloc in ended.later if alloc.id not in repaired]


def taken_over(allocs: list[Allocation], deployment: DeploymentLimits, newest_spec: int) -> list[Allocation]:
    """Remove from `allocs` the old ones whose names promoted canaries have taken, and return them."""
    names = {alloc.name for alloc in allocs if deployment.promoted_canary(alloc) and not alloc.terminal}
    gone = [
        alloc
        for alloc in allocs
        if alloc.name in names and alloc.job_spec_index != newest_spec and not alloc.server_terminal
    ]
    _remove(allocs, gone)
    return gone


def take_surplus(pools: Iterable[list[Allocation]], surplus: int, count: int) -> list[Allocation]:
    """Take up to `surplus` allocations out of the pools, in order. The last pool must be the untainted ones."""
    pools = list(pools)
    taken: list[Allocation] = []
    for pool in pools:
        if len(taken) >= surplus:
            break
        stoppable = [
            alloc for alloc in pool if not alloc.server_terminal and alloc.client_status not in _KEPT
        ]
        stoppable.sort(key=lambda alloc: (-alloc.index, alloc.create_index, alloc.id))
        if pool is pools[-1]:
            stoppable = _duplicates_first(stoppable, count)
        chosen = stoppable[: surplus - len(taken)]
        _remove(pool, chosen)
        taken.extend(chosen)
    return taken


def _remove(pool: list[Allocation], gone: list[Allocation]) -> None:
    ids = {alloc.id for alloc in gone}
    if ids:
        pool[:] = [alloc for alloc in pool if alloc.id not in ids]


def _duplicates_first(allocs: list[Allocation], count: int) -> list[Allocation]:
    """Order: numbers beyond the count, then duplicates of a number, then the highest numbers."""
    seen: set[int] = set()
    second: set[str] = set()
    for alloc in sorted(allocs, key=lambda alloc: (alloc.index, alloc.create_index, alloc.id)):
        if alloc.index in seen:
            second.add(alloc.id)
        seen.add(alloc.index)
    return sorted(
        allocs,
        key=lambda alloc: (
            alloc.index < count,
            alloc.id not in second,
            -alloc.index,
            -alloc.create_index,
            alloc.id,
        ),
    )
