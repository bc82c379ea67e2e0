"""Places many allocations at once for a group with several spread blocks, each on the best row. Pure.

Theory: rows with the same combo of counters always have the same boost, so among them the rest of the score decides.
They are in sorted piles: one for rows without the group and one for rows with it, because their number of score parts
differs. Combos with the same boost form a class: they have the same target, or in an even block the same count. Only
the best row of each class is compared. A placement moves one row within its combo, and changes the boosts of the
classes that its counters belong to. Nothing else is computed again, whatever the number of nodes.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable

import numpy as np

from daemon.fleet.columns import Ints
from daemon.scheduler.fit.distinct import Closing
from daemon.scheduler.rank.bulk import Filling
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import (
    CLOSED,
    COST_SHIFT,
    ROW_MASK,
    TIE_MASK,
    mean_cost,
    own_steps,
    steps,
)
from daemon.scheduler.rank.spread import Counts, Spreads

#: in an even block with up to this many values, each value is a class of its own.
_FEW = 8


class _Class:
    """Combos with the same boost."""

    __slots__ = ("boost", "heads", "number", "parts")

    def __init__(self, number: int, parts: tuple[int, ...]) -> None:
        self.number = number
        self.parts = parts
        #: in steps; None: to be computed again.
        self.boost: int | None = None
        #: rows without and with the group: heaps of (key of a pile's best row, pile). Entries may be out of date.
        self.heads: tuple[list[tuple[int, int]], list[tuple[int, int]]] = ([], [])


class SpreadTake:
    """The piles of one bulk. Pile 2 * combo has the rows without the group, the next pile has those with it."""

    def __init__(self, ranker: Ranker, spreads: Spreads, closing: Closing, count: int) -> None:
        self.closing = closing
        self.count = count
        self.terms = ranker.terms
        self.counts: list[Counts] = spreads.counts(ranker.working)
        blocks = spreads.blocks
        #: blocks whose classes follow the count, not the counter.
        self.by_count = [block.desired is None and block.size > _FEW for block in blocks]
        columns = [column.tolist() for column in spreads.columns]
        self.counters: list[tuple[int, ...]] = list(zip(*columns, strict=True))
        rows = np.flatnonzero(ranker.keys != CLOSED)
        keys = ranker.keys[rows]
        piles = 2 * spreads.combo[rows] + (ranker.present[rows] > 0)
        order = np.argsort(keys)
        order = order[np.argsort(piles[order], kind="stable")]
        if not closing.rules:
            # a pile needs at most as many rows as there are placements.
            order = order[_places(piles[order]) < count]
        self.sorted: list[int] = keys[order].tolist()
        self.filling = Filling(ranker)
        numbers, starts = np.unique(piles[order], return_index=True)
        ends = [*starts.tolist(), len(order)][1:]
        #: pile -> where its remaining rows begin and end in `sorted`; and the rows that returned to it.
        self.start: dict[int, int] = dict(zip(numbers.tolist(), starts.tolist(), strict=True))
        self.end: dict[int, int] = dict(zip(numbers.tolist(), ends, strict=True))
        self.returned: dict[int, list[int]] = {}
        self.classes: dict[tuple[int, ...], _Class] = {}
        #: 2 * class (+ 1: with the group) -> its best key, boost included, and that row's pile.
        self.best: dict[int, tuple[int, int]] = {}
        self.dirty: set[_Class] = set()
        combos = sorted({pile >> 1 for pile in self.start})
        self.sharing = [
            _sharing(combos, [self.counters[combo][at] for combo in combos]) if follows else {}
            for at, follows in enumerate(self.by_count)
        ]
        self.class_of = {combo: self._class(combo) for combo in combos}
        for pile in self.start:
            self._push(pile)

    def _class(self, combo: int) -> _Class:
        parts = tuple(
            self.counts[at].counts[counter] if follows and counter >= 0 else counter
            for at, (counter, follows) in enumerate(zip(self.counters[combo], self.by_count, strict=True))
        )
        found = self.classes.get(parts)
        if found is None:
            found = self.classes[parts] = _Class(len(self.classes), parts)
        return found

    def _head(self, pile: int) -> int | None:
        """Key of the pile's best row."""
        at = self.start.get(pile, 0)
        first = self.sorted[at] if at < self.end.get(pile, 0) else None
        back = self.returned.get(pile)
        if back and (first is None or back[0] < first):
            return back[0]
        return first

    def _push(self, pile: int) -> None:
        """Add the pile's best row to the heap of its class."""
        key = self._head(pile)
        one = self.class_of[pile >> 1]
        self.dirty.add(one)
        if key is not None:
            heapq.heappush(one.heads[pile & 1], (key, pile))

    def _compare(self) -> None:
        """Find the best rows of the classes that changed."""
        for one in self.dirty:
            for held, heap in enumerate(one.heads):
                place = 2 * one.number + held
                while heap:
                    key, pile = heap[0]
                    if self.class_of[pile >> 1] is one and self._head(pile) == key:
                        if one.boost is None:
                            one.boost = self._boost(pile >> 1)
                        cost = mean_cost(own_steps(key), one.boost, self.terms + held)
                        self.best[place] = ((cost << COST_SHIFT) | (key & TIE_MASK), pile)
                        break
                    heapq.heappop(heap)
                else:
                    self.best.pop(place, None)
        self.dirty.clear()

    def _boost(self, combo: int) -> int:
        total = 0.0
        for counts, counter in zip(self.counts, self.counters[combo], strict=True):
            total += counts.boost(counter)
        return steps(total)

    def take(self) -> list[int]:
        """Choose rows for up to `count` placements."""
        picks: list[int] = []
        closing, filling = self.closing, self.filling
        while len(picks) < self.count:
            self._compare()
            if not self.best:
                break
            _, pile = min(self.best.values())
            key, combo = self._pop(pile)
            row = key & ROW_MASK
            if closing.rules and not closing.take(row):
                self._push(pile)
                continue
            picks.append(row)
            again = filling.place(row)
            if again is not None:
                heapq.heappush(self.returned.setdefault(2 * combo + 1, []), again)
            self._count(combo)
        return picks

    def _pop(self, pile: int) -> tuple[int, int]:
        """Remove the pile's best row. Returns its key and the combo."""
        key, back = self._head(pile), self.returned.get(pile)
        assert key is not None
        if back and back[0] == key:
            heapq.heappop(back)
            return key, pile >> 1
        self.start[pile] += 1
        return key, pile >> 1

    def _count(self, combo: int) -> None:
        """Count one more of the combo, and move its counters and their classes."""
        moved = {combo}
        for at, (counts, counter) in enumerate(zip(self.counts, self.counters[combo], strict=True)):
            if counts.add(counter):
                self._stale(self.classes.values())
            elif not self.by_count[at]:
                self._stale(one for one in self.classes.values() if one.parts[at] == counter)
            if self.by_count[at]:
                moved.update(self.sharing[at].get(counter, ()))
        for each in moved:
            self.dirty.add(self.class_of[each])
            self.class_of[each] = self._class(each)
            self._push(2 * each)
            self._push(2 * each + 1)

    def _stale(self, classes: Iterable[_Class]) -> None:
        for one in classes:
            one.boost = None
            self.dirty.add(one)


def _places(piles: Ints) -> Ints:
    """For each row, its position in its pile. `piles` is sorted."""
    first = (
        np.flatnonzero(np.r_[True, piles[1:] != piles[:-1]]) if len(piles) else np.zeros(0, dtype=np.int64)
    )
    sizes = np.diff(np.r_[first, len(piles)])
    places: Ints = np.arange(len(piles), dtype=np.int64) - np.repeat(first, sizes)
    return places


def _sharing(combos: list[int], counters: list[int]) -> dict[int, list[int]]:
    """For each counter, the combos that have it."""
    table: dict[int, list[int]] = {}
    for combo, counter in zip(combos, counters, strict=True):
        table.setdefault(counter, []).append(combo)
    return table
