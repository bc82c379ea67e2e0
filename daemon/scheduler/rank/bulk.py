"""Places many allocations of a group at once, each on the row that is best at that moment. Pure.

Theory: n placements can only use the best n rows, so only these rows enter a heap. A row that takes an allocation
returns to the heap with its new key. For groups with spread blocks, spread_one.py and spread_take.py have the heaps.
"""

import heapq

import numpy as np

from daemon.scheduler.fit.distinct import PropertyCounts
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import (
    CLOSED,
    COST_SHIFT,
    NEAR_STEPS,
    ROW_MASK,
    best_of,
    crowding,
    key_one,
    key_rows,
    least_again,
    pack_rows,
    part_key,
    share_numbers,
)
from daemon.scheduler.rank.score_cache import lines_of

#: up to this many placements, plain Python is faster than numpy.
_FEW = 24
#: more than a score in single precision can differ from the exact one.
_ROUNDING = 1e-5


class RowUsage:
    """The rows that have taken allocations of a bulk, and how full they are."""

    def __init__(self, ranker: Ranker) -> None:
        self._ranker = ranker
        self._used, self._capacity = ranker.working.used, ranker.working.fleet.capacity
        self._left = ranker.columns[0]
        self._present = None if ranker.working.untouched(ranker.group) else ranker.present
        self._ask = ranker.ask[0], ranker.ask[1]
        self._ties, self._worth, self._rate = ranker.ties, ranker.worth, ranker.rate
        #: number of score parts of a row that has the group; 0: keys contain sums, and boosts are added later.
        self._terms = ranker.terms + 1 if ranker.spreads is None else 0
        #: row -> used cpu, used memory, total cpu, total memory, allocations of the group, how many more fit.
        self._rows: dict[int, tuple[int, int, int, int, int, int]] = {}

    def _first(self, row: int) -> tuple[int, int, int, int, int, int]:
        used, capacity = self._used.item, self._capacity.item
        present = 0 if self._present is None else self._present.item(row)
        return used(0, row), used(1, row), capacity(0, row), capacity(1, row), present, self._left.item(row)

    def place(self, row: int) -> int | None:
        """Place one allocation. Returns the row's key for the next one; None when the row is full."""
        cpu, memory, all_cpu, all_memory, present, left = self._rows.get(row) or self._first(row)
        if left <= 1:
            return None
        ask_cpu, ask_memory = self._ask
        cpu, memory, present = cpu + ask_cpu, memory + ask_memory, present + 1
        self._rows[row] = cpu, memory, all_cpu, all_memory, present, left - 1
        # must give the same result as `Ranker.own_sum`, to the last bit.
        total = self._rate(
            1.0 - (cpu + ask_cpu) / all_cpu if all_cpu > 0 else 0.0,
            1.0 - (memory + ask_memory) / all_memory if all_memory > 0 else 0.0,
        )
        if self._worth is not None:
            total += self._worth.item(row)
        total -= crowding(present, self._ranker.desired)
        tie = self._ties.item(row)
        return key_one(total / self._terms, tie) if self._terms else part_key(total, tie)


def near_rows(ranker: Ranker, count: int) -> list[int]:
    """The best rows for a bulk. This fleet's own share of the nodes is preferred while it is nearly as good."""
    rows = ranker.best_rows(count)
    slot, shares = ranker.working.fleet.share
    if shares <= 1 or not rows:
        return rows
    left, keys = ranker.left, ranker.keys
    own = best_of(np.where(share_numbers(ranker.ties, shares) == slot, keys, CLOSED), count)
    enough = int(left[own].sum()) >= min(count, int(left[rows].sum()))
    near = own and keys[own[-1]] - keys[rows[-1]] <= NEAR_STEPS << COST_SHIFT
    return own if enough and near else rows


def _taken_once(ranker: Ranker, rows: list[int], worst_key: int) -> frozenset[int]:
    """The rows whose key for a second allocation is certainly worse than `worst_key`, the last one that is needed."""
    at, fleet = np.array(rows), ranker.working.fleet
    used, lines = ranker.working.used.take(at, axis=1), lines_of(fleet).take(at, axis=1)
    two = tuple(2 * amount for amount in ranker.ask)
    total = pack_rows(used, two, lines, spread=ranker.preferences.loose) - crowding(1, ranker.desired)
    if ranker.worth is not None:
        total = total + ranker.worth[at]
    keys = key_rows(total / (ranker.terms + 1) + _ROUNDING, ranker.ties[at])
    return frozenset(at[keys > worst_key].tolist())


def take_best(ranker: Ranker, rows: list[int], properties: PropertyCounts, count: int) -> list[int]:
    """Choose rows for up to `count` placements. `rows`: the candidates, best first."""
    heap: list[int] = ranker.columns[1][rows].tolist()
    if (
        not properties.rules
        and len(heap) >= count
        and heap[count - 1] < least_again(ranker.terms, ranker.desired)
    ):
        # none of them is taken a second time before all have been taken once.
        return rows[:count]
    is_many = not properties.rules and len(heap) >= count > _FEW
    once = _taken_once(ranker, rows, heap[count - 1]) if is_many else frozenset()
    if len(once) == len(rows):
        return rows[:count]
    usage = RowUsage(ranker)
    picks: list[int] = []
    while heap and len(picks) < count:
        row = heap[0] & ROW_MASK
        if properties.rules and not properties.take(row):
            heapq.heappop(heap)
            continue
        picks.append(row)
        again = None if row in once else usage.place(row)
        if again is None:
            heapq.heappop(heap)
        else:
            heapq.heapreplace(heap, again)
    return picks
