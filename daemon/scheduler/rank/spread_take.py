"""Places many allocations at once for a group with several spread blocks, each on the best node. Pure.

Theory: nodes with the same combination of attribute values always have the same spread score (the boost), so among
them the rest of the score decides. They are kept in two sorted buckets: one for nodes without the group and one for
nodes with it, because their number of score parts differs. Combinations with the same boost form a class: they have the
same target, or in an even block the same count. Only the best node of each class is compared. A placement moves one
node within its combination, and changes the boosts of the classes that its values belong to. Nothing else is computed
again, whatever the number of nodes.
"""

import heapq
from collections.abc import Iterable

import numpy as np

from daemon.fleet.columns import Ints
from daemon.scheduler.fit.distinct import PropertyCounts
from daemon.scheduler.rank.bulk import RowUsage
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
    """Combinations with the same boost."""

    __slots__ = ("boost", "heads", "number", "parts")

    def __init__(self, number: int, parts: tuple[int, ...]) -> None:
        self.number = number
        self.parts = parts
        #: in steps; None: to be computed again.
        self.boost: int | None = None
        #: rows without and with the group: heaps of (key of a bucket's best row, bucket). Entries may be out of date.
        self.heads: tuple[list[tuple[int, int]], list[tuple[int, int]]] = ([], [])


class SpreadTake:
    """The buckets of one bulk. Bucket 2 * combination has the rows without the group, the next one those with it."""

    def __init__(self, ranker: Ranker, spreads: Spreads, properties: PropertyCounts, count: int) -> None:
        self.properties = properties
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
        buckets = 2 * spreads.combination[rows] + (ranker.present[rows] > 0)
        order = np.argsort(keys)
        order = order[np.argsort(buckets[order], kind="stable")]
        if not properties.rules:
            # a bucket needs at most as many rows as there are placements.
            order = order[_places(buckets[order]) < count]
        self.sorted: list[int] = keys[order].tolist()
        self.usage = RowUsage(ranker)
        numbers, starts = np.unique(buckets[order], return_index=True)
        ends = [*starts.tolist(), len(order)][1:]
        #: bucket -> where its remaining rows begin and end in `sorted`; and the rows that returned to it.
        self.start: dict[int, int] = dict(zip(numbers.tolist(), starts.tolist(), strict=True))
        self.end: dict[int, int] = dict(zip(numbers.tolist(), ends, strict=True))
        self.returned: dict[int, list[int]] = {}
        self.classes: dict[tuple[int, ...], _Class] = {}
        #: 2 * class (+ 1: with the group) -> its best key, boost included, and that row's bucket.
        self.best: dict[int, tuple[int, int]] = {}
        self.dirty: set[_Class] = set()
        combinations = sorted({bucket >> 1 for bucket in self.start})
        self.sharing = [
            _sharing(combinations, [self.counters[combination][at] for combination in combinations])
            if follows
            else {}
            for at, follows in enumerate(self.by_count)
        ]
        self.class_of = {combination: self._class(combination) for combination in combinations}
        for bucket in self.start:
            self._push(bucket)

    def _class(self, combination: int) -> _Class:
        parts = tuple(
            self.counts[at].counts[counter] if follows and counter >= 0 else counter
            for at, (counter, follows) in enumerate(
                zip(self.counters[combination], self.by_count, strict=True)
            )
        )
        found = self.classes.get(parts)
        if found is None:
            found = self.classes[parts] = _Class(len(self.classes), parts)
        return found

    def _head(self, bucket: int) -> int | None:
        """Key of the bucket's best row."""
        at = self.start.get(bucket, 0)
        first = self.sorted[at] if at < self.end.get(bucket, 0) else None
        back = self.returned.get(bucket)
        if back and (first is None or back[0] < first):
            return back[0]
        return first

    def _push(self, bucket: int) -> None:
        """Add the bucket's best row to the heap of its class."""
        key = self._head(bucket)
        one = self.class_of[bucket >> 1]
        self.dirty.add(one)
        if key is not None:
            heapq.heappush(one.heads[bucket & 1], (key, bucket))

    def _compare(self) -> None:
        """Find the best rows of the classes that changed."""
        for one in self.dirty:
            for held, heap in enumerate(one.heads):
                place = 2 * one.number + held
                while heap:
                    key, bucket = heap[0]
                    if self.class_of[bucket >> 1] is one and self._head(bucket) == key:
                        if one.boost is None:
                            one.boost = self._boost(bucket >> 1)
                        cost = mean_cost(own_steps(key), one.boost, self.terms + held)
                        self.best[place] = ((cost << COST_SHIFT) | (key & TIE_MASK), bucket)
                        break
                    heapq.heappop(heap)
                else:
                    self.best.pop(place, None)
        self.dirty.clear()

    def _boost(self, combination: int) -> int:
        total = 0.0
        for counts, counter in zip(self.counts, self.counters[combination], strict=True):
            total += counts.boost(counter)
        return steps(total)

    def take(self) -> list[int]:
        """Choose rows for up to `count` placements."""
        picks: list[int] = []
        properties, usage = self.properties, self.usage
        while len(picks) < self.count:
            self._compare()
            if not self.best:
                break
            _, bucket = min(self.best.values())
            key, combination = self._pop(bucket)
            row = key & ROW_MASK
            if properties.rules and not properties.take(row):
                self._push(bucket)
                continue
            picks.append(row)
            again = usage.place(row)
            if again is not None:
                heapq.heappush(self.returned.setdefault(2 * combination + 1, []), again)
            self._count(combination)
        return picks

    def _pop(self, bucket: int) -> tuple[int, int]:
        """Remove the bucket's best row. Returns its key and the combination."""
        key, back = self._head(bucket), self.returned.get(bucket)
        assert key is not None
        if back and back[0] == key:
            heapq.heappop(back)
            return key, bucket >> 1
        self.start[bucket] += 1
        return key, bucket >> 1

    def _count(self, combination: int) -> None:
        """Count one more of the combination, and move its counters and their classes."""
        moved = {combination}
        for at, (counts, counter) in enumerate(zip(self.counts, self.counters[combination], strict=True)):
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


def _places(buckets: Ints) -> Ints:
    """For each row, its position in its bucket. `buckets` is sorted."""
    first = (
        np.flatnonzero(np.r_[True, buckets[1:] != buckets[:-1]])
        if len(buckets)
        else np.zeros(0, dtype=np.int64)
    )
    sizes = np.diff(np.r_[first, len(buckets)])
    places: Ints = np.arange(len(buckets), dtype=np.int64) - np.repeat(first, sizes)
    return places


def _sharing(combinations: list[int], counters: list[int]) -> dict[int, list[int]]:
    """For each counter, the combinations that have it."""
    table: dict[int, list[int]] = {}
    for combination, counter in zip(combinations, counters, strict=True):
        table.setdefault(counter, []).append(combination)
    return table
