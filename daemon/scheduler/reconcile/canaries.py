"""Canaries: which of them stop, and how many are missing. Pure.

Theory: a canary is an allocation of the newest version that runs next to the old ones, under the name of one that it
may replace. Promotion removes its mark. If its deployment is over or has failed, a marked allocation is useless and
stops. A canary whose node is lost or drained does not move: it ends, and a new one starts, because only the number of
canaries matters, not their names.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.scheduling.stops import StopReason
from daemon.scheduler.reconcile.decision import Stop
from daemon.scheduler.reconcile.deployments import DeploymentLimits
from daemon.scheduler.reconcile.facts import GroupFacts


def stop_stale(at: GroupFacts) -> None:
    """Stop marked canaries whose deployment is over or has failed, and those that would have to move."""
    sets, deployment, decision = at.sets, at.deployment, at.decision
    for pool in (sets.untainted, sets.disconnecting, sets.migrate):
        for alloc in list(pool):
            if not _marked(alloc) or alloc.server_terminal:
                continue
            if deployment.failed or not deployment.is_canary(alloc):
                decision.stops.append(Stop(alloc, StopReason.CANARY_NOT_PROMOTED))
            elif pool is sets.migrate:
                decision.stops.append(Stop(alloc, StopReason.CANARY_DRAINED))
            else:
                continue
            pool.remove(alloc)


def set_aside(
    allocs: list[Allocation], deployment: DeploymentLimits
) -> tuple[list[Allocation], list[Allocation]]:
    """Split into (canaries, others)."""
    canaries = [alloc for alloc in allocs if deployment.is_canary(alloc)]
    return canaries, [alloc for alloc in allocs if not deployment.is_canary(alloc)] if canaries else allocs


def forget_marked(allocs: list[Allocation]) -> list[Allocation]:
    """Remove the canaries: no replacement takes over their names."""
    return [alloc for alloc in allocs if not _marked(alloc)]


def numbers(many: int, canaries: Iterable[int], replaced: Iterable[int], count: int) -> list[int]:
    """Numbers for new canaries: first those of allocations to be replaced, then free ones, then beyond the count."""
    held, going = set(canaries), sorted(set(replaced))
    chosen = [index for index in going if index not in held][:many]
    held.update(chosen)
    held.update(going)
    free = (index for index in range(count + many + len(held)) if index not in held)
    return [*chosen, *(next(free) for _ in range(many - len(chosen)))]


def _marked(alloc: Allocation) -> bool:
    return alloc.deployment_status is not None and alloc.deployment_status.canary
