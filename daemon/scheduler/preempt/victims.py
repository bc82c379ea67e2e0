"""Chooses the victims: the allocations of one node that must end so that one more fits. Pure.

Theory: the least important end first. Among equals, the one whose size is closest to what is still needed ends first,
so that few allocations end and little room is wasted. If a group has already lost as many as its migrate block lets
move at once, its allocations come last within their priority. Finally, victims that are not needed are dropped.
"""

import math
from collections.abc import Mapping, Sequence

from daemon.fleet.deltas import amounts
from daemon.model.scheduling.plan import Neighbour

_PENALTY = 50.0
_CENTRE, _RATE = 2048.0, 0.0048

Amounts = tuple[int, int, int, int]
#: (namespace, job, group) -> how many of its allocations this plan has preempted.
Gone = Mapping[tuple[str, str, str], int]


def preemption_score(victims: Sequence[Neighbour]) -> float:
    """The part of a node's score for these victims: near 1 when they are few and unimportant."""
    most = max(victim.priority for victim in victims)
    weight = most + sum(victim.priority for victim in victims) / most
    return 1.0 / (1.0 + math.exp(_RATE * (weight - _CENTRE)))


def distance(need: Sequence[int], victim: Neighbour) -> float:
    """How far the victim's size is from what is needed, over those of cpu, memory and disk that are needed."""
    held = amounts(victim.usage)
    return math.sqrt(sum(((need[i] - held[i]) / need[i]) ** 2 for i in range(3) if need[i] > 0))


def fits(free: Sequence[int], ask: Sequence[int], victims: Sequence[Neighbour] = ()) -> bool:
    """True when there is room after the victims have ended."""
    held = [amounts(victim.usage) for victim in victims]
    return all(free[i] + sum(one[i] for one in held) >= ask[i] for i in range(len(ask)))


def choose_victims(
    ask: Amounts,
    free: Sequence[int],
    ports: Sequence[int],
    neighbours: Sequence[Neighbour],
    gone: Gone,
    holders: Sequence[Neighbour] = (),
) -> list[Neighbour] | None:
    """Choose the allocations that must end; None when even ending all of them would not be enough.

    `ports`: ports in use that must become free. `holders`: allocations that end in any case, for the units that they
    hold.
    """
    chosen: list[Neighbour] = list(holders)
    for port in ports:
        # allocations may share a port: it is free when none of them holds it
        chosen += [one for one in neighbours if port in one.ports and one not in chosen]
        if not any(port in one.ports for one in chosen):
            return None
    fixed = len(chosen)
    need = [amount - sum(amounts(one.usage)[i] for one in chosen) for i, amount in enumerate(ask)]
    taken = {one.alloc_id for one in chosen}
    lost = dict(gone)
    for priority in sorted({one.priority for one in neighbours}):
        pool = [one for one in neighbours if one.priority == priority and one.alloc_id not in taken]
        while pool and not fits(free, ask, chosen):
            best = min(pool, key=lambda one: (distance(need, one) + _reluctance(one, lost), one.alloc_id))
            pool.remove(best)
            chosen.append(best)
            lost[best.group_key] = lost.get(best.group_key, 0) + 1
            need = [left - used for left, used in zip(need, amounts(best.usage), strict=True)]
    if not fits(free, ask, chosen):
        return None
    return _trimmed(ask, free, chosen[:fixed], chosen[fixed:])


def _reluctance(victim: Neighbour, lost: Gone) -> float:
    """Penalty for a group that has already lost as many allocations as may move at once."""
    limit, count = victim.max_parallel, lost.get(victim.group_key, 0)
    return _PENALTY * (count + 1 - limit) if limit > 0 and count >= limit else 0.0


def _trimmed(
    ask: Amounts, free: Sequence[int], fixed: list[Neighbour], rest: list[Neighbour]
) -> list[Neighbour]:
    """Drop victims that are not needed: first those whose size is closest to the ask, then the most important ones."""
    rest = sorted(rest, key=lambda one: (-distance(ask, one), one.alloc_id))
    while rest and fits(free, ask, [*fixed, *rest[:-1]]):
        rest.pop()
    for victim in sorted(rest, key=lambda one: (-one.priority, one.alloc_id)):
        others = [one for one in rest if one is not victim]
        if fits(free, ask, [*fixed, *others]):
            rest = others
    return [*fixed, *rest]
