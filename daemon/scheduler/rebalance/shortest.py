"""Replaces a small plan by a shorter one with an equally good result, because each move is a restart. Pure.

Theory: branch and bound over the moves that the groups' rules allow. A plan is accepted only if a second rebalance
would move nothing. The search has a budget, after which the shortest plan so far is used.
"""

from collections.abc import Hashable, Iterator

from daemon.model.scheduling.rebalance import EVEN, PACK
from daemon.scheduler.rebalance.groups import EPSILON
from daemon.scheduler.rebalance.local_search import TOLERANCE, LocalSearch, Step

#: larger plans are left as they are.
_NODES_MAX, _MOVES_MAX = 12, 8
#: the budget, in searches for a node.
_SEARCHES_MAX = 20_000


def shorten(search: LocalSearch) -> None:
    """`search` has run."""
    goal = _goal(search)
    while goal is not None:
        best, length = list(search.steps), len(search.moves)
        search.replay([])
        found = _find(search, goal, length - 1, {})
        search.replay(best if found is None else found)
        reached = _goal(search) if found else None
        if reached is None or reached.cost < goal.cost - EPSILON:
            goal = reached


class _Even:
    """The fullest and the emptiest node are no further apart than now, and the loads are similar rank by rank."""

    def __init__(self, search: LocalSearch) -> None:
        self._search = search
        self._loads = self.measure()
        self.cost = self._loads[-1] - self._loads[0]

    def measure(self) -> list[float]:
        return sorted(map(self._search.load.item, self._search.rows))

    def is_within(self, loads: list[float], moves: int) -> bool:
        """False if so many moves cannot reach the goal. A move lowers one node and raises one."""
        return moves >= len(loads) or (
            loads[-1 - moves] - loads[moves] <= self.cost + EPSILON
            and all(
                lower - higher <= TOLERANCE + EPSILON
                for some, others in ((loads, self._loads), (self._loads, loads))
                for lower, higher in zip(some, others[moves:], strict=False)
            )
        )

    def pairs(self) -> Iterator[tuple[int, list[int]]]:
        """Sources with their targets. The gap narrows only if the fullest node gives or the emptiest takes."""
        *others, fullest = sorted(self._search.rows, key=self._search.load.item)
        yield fullest, others
        if self._search.load[fullest] <= self._loads[-1] + TOLERANCE + EPSILON:
            yield from ((row, others[:1]) for row in reversed(others[1:]))


class _Packed:
    """As many nodes are empty as now."""

    def __init__(self, search: LocalSearch) -> None:
        self._search = search
        self._empty = self.measure().count(0)
        self.cost = len(search.rows) - self._empty

    def measure(self) -> list[float]:
        return sorted(map(self._search.work.item, self._search.rows))

    def is_within(self, counts: list[float], moves: int) -> bool:
        return sum(counts[: self._empty]) <= moves

    def pairs(self) -> Iterator[tuple[int, list[int]]]:
        used = [row for row in self._search.rows if self._search.work[row]]
        return ((row, used) for row in used)


def _goal(search: LocalSearch) -> _Even | _Packed | None:
    """What the search has reached; None if its plan must stay."""
    if search.is_partial or len(search.rows) > _NODES_MAX or len(search.moves) > _MOVES_MAX:
        return None
    reasons = {step.reason for step in search.steps}
    if reasons != {EVEN}:
        return _Packed(search) if reasons == {PACK} else None
    largest = max(search.sizes(*each.ask[:2])[row] for row in search.rows for each in search.on[row].values())
    # a wider gap is due to what cannot move, and says nothing about the other nodes
    return goal if (goal := _Even(search)).cost <= largest + EPSILON else None


def _find(
    search: LocalSearch, goal: _Even | _Packed, moves: int, seen: dict[Hashable, int]
) -> list[Step] | None:
    """The steps so far, and at most `moves` more that reach the goal, and their `_rest`. It restores the search."""
    measured = goal.measure()
    if search.searches > _SEARCHES_MAX or not goal.is_within(measured, moves):
        return None
    layout = search.free.tobytes()
    if seen.get(layout, -1) >= moves:
        return None
    seen[layout] = moves
    if goal.is_within(measured, 0) and (rest := _rest(search, goal)) is not None:
        return search.steps + rest
    for source, targets in goal.pairs() if moves else ():
        for step in search.options(source, targets):
            search.apply(step)
            found = _find(search, goal, moves - 1, seen)
            search.undo()
            if found is not None:
                return found
    return None


def _rest(search: LocalSearch, goal: _Even | _Packed) -> list[Step] | None:
    """The steps of a rebalance that starts here. None if there are some that do not surpass the goal."""
    measured, before = goal.measure(), (search.steps, search.moves, search.unrepaired, search.is_partial)
    search.steps, search.moves = [], {}
    search.run()
    rest: list[Step] | None = None
    if (reached := _goal(search)) is None:
        rest = None if search.steps or search.is_partial else []
    elif reached.is_within(measured, 0):
        rest = []
    elif reached.cost < goal.cost - EPSILON and len(before[1]) + len(search.moves) <= search.max_moves:
        rest = list(search.steps)
    search.replay([])
    search.steps, search.moves, search.unrepaired, search.is_partial = before
    return rest
