"""Places many allocations at once for a group with one spread block, each on the best row. Pure.

Theory: rows with the same counter always have the same boost, so among them the rest of the score decides. Each counter
has a bucket of rows without the group, which is sorted on first use, and a heap of rows with the group. In an even
block, all counters with the same count have the same boost: they form a class, and only the best row of each class is
compared. With targets, each counter is a class of its own. A placement changes one row, and moves its counter to the
next class.

Not here: several blocks, where a counter of one block affects most rows; that is spread_take.py.
"""

import heapq
from bisect import bisect_left

import numpy as np

from daemon.fleet.columns import Ints, true_rows
from daemon.scheduler.fit.distinct import PropertyCounts
from daemon.scheduler.rank.bulk import RowUsage
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import CLOSED, ROW_MASK, boosted
from daemon.scheduler.rank.spread import Spreads


class _Bucket:
    """The rows of one counter that can take one more. It exists once a row was taken or has the group."""

    __slots__ = ("at", "held", "keys", "unsorted")

    def __init__(self, unsorted: Ints) -> None:
        #: keys of rows without the group.
        self.unsorted = unsorted
        #: the same keys, sorted on first use, and how many of them were taken.
        self.keys: list[int] = []
        self.at = 0
        #: heap of keys of rows with the group.
        self.held: list[int] = []

    def pop(self, most: int) -> int:
        """Take the best row without the group. Returns the key of the next. `most`: how many can ever be taken."""
        if not self.at:
            self.keys = np.sort(self.unsorted)[:most].tolist()
        self.at += 1
        return self.keys[self.at] if self.at < len(self.keys) else CLOSED


class _Class:
    """Counters with the same boost: heaps of (key of the best row, counter). Some entries may be out of date."""

    __slots__ = ("fresh", "held")

    def __init__(self) -> None:
        #: one for rows without the group, and one for rows with it.
        self.fresh: list[tuple[int, int]] = []
        self.held: list[tuple[int, int]] = []


class OneSpread:
    """The placement of one bulk."""

    def __init__(self, ranker: Ranker, spreads: Spreads, properties: PropertyCounts, count: int) -> None:
        self.properties = properties
        self.count = count
        #: how many rows of a bucket may be needed: any, if a property value can close and take its rows away.
        self.most = len(ranker.keys) if properties.rules else count
        self.terms = ranker.terms
        [self.counts] = spreads.counts(ranker.working)
        self.usage = RowUsage(ranker)
        block = spreads.blocks[0]
        self.is_even = block.desired is None
        self.layout = block.buckets
        self.keys = ranker.keys[self.layout.rows]
        held: list[int] = []
        if not ranker.working.untouched(ranker.group):
            there = true_rows(ranker.present[self.layout.rows] > 0)
            held = [key for key in self.keys[there].tolist() if key != CLOSED]
            self.keys[there] = CLOSED
        firsts = np.minimum.reduceat(self.keys, self.layout.starts).tolist()
        #: counter -> key of its best row without the group; CLOSED: there is none.
        self.first: dict[int, int] = dict(zip(self.layout.counters, firsts, strict=True))
        #: for counters that were used, or that have rows with the group.
        self.buckets: dict[int, _Bucket] = {}
        #: counter -> its class.
        self.place: dict[int, int] = dict(
            enumerate(self.counts.counts if self.is_even else range(block.size))
        )
        self.place[-1] = -1
        self.classes = {place: _Class() for place in set(self.place.values())}
        for counter, first in self.first.items():
            if first != CLOSED:
                self.classes[self.place[counter]].fresh.append((first, counter))
        for key in held:
            counter = block.counter_of.item(key & ROW_MASK)
            heapq.heappush((self.buckets.get(counter) or self._bucket(counter)).held, key)
        for counter, bucket in self.buckets.items():
            self.classes[self.place[counter]].held.append((bucket.held[0], counter))
        #: class -> key of its best row, boost included, and the row's counter.
        self.best: dict[int, tuple[int, int]] = {}
        for place, one in list(self.classes.items()):
            heapq.heapify(one.fresh)
            heapq.heapify(one.held)
            self._compare(place)

    def _bucket(self, counter: int) -> _Bucket:
        """Create the bucket of a counter."""
        counters, starts = self.layout.counters, self.layout.starts
        at = bisect_left(counters, counter)
        end = starts.item(at + 1) if at + 1 < len(starts) else None
        bucket = self.buckets[counter] = _Bucket(self.keys[starts.item(at) : end])
        return bucket

    def _compare(self, place: int) -> None:
        """Find the best row of a class again. A class without rows is removed."""
        one, first, place_of, heads = self.classes[place], self.first, self.place, []
        while one.fresh:
            key, counter = one.fresh[0]
            if first[counter] == key and place_of[counter] == place:
                heads.append((boosted(key, self.counts.steps(counter), self.terms), counter))
                break
            heapq.heappop(one.fresh)
        while one.held:
            key, counter = one.held[0]
            rows = self.buckets[counter].held
            if place_of[counter] == place and rows and rows[0] == key:
                heads.append((boosted(key, self.counts.steps(counter), self.terms + 1), counter))
                break
            heapq.heappop(one.held)
        if heads:
            self.best[place] = min(heads)
        else:
            del self.classes[place]
            self.best.pop(place, None)

    def _push(self, counter: int, bucket: _Bucket) -> int:
        """After a change of the counter, add its best rows to the heaps of its class. Returns the class."""
        if self.is_even and counter >= 0:
            self.place[counter] = self.counts.counts[counter]
        place = self.place[counter]
        one = self.classes.get(place)
        if one is None:
            one = self.classes[place] = _Class()
        if (first := self.first[counter]) != CLOSED:
            heapq.heappush(one.fresh, (first, counter))
        if bucket.held:
            heapq.heappush(one.held, (bucket.held[0], counter))
        return place

    def take(self) -> list[int]:
        """Choose rows for up to `count` placements."""
        picks: list[int] = []
        properties, usage = self.properties, self.usage
        while len(picks) < self.count and self.best:
            key, counter = min(self.best.values())
            bucket, row, before = (
                self.buckets.get(counter) or self._bucket(counter),
                key & ROW_MASK,
                self.place[counter],
            )
            if bucket.held and bucket.held[0] & ROW_MASK == row:
                heapq.heappop(bucket.held)
            else:
                self.first[counter] = bucket.pop(self.most)
            others = False
            if not properties.rules or properties.take(row):
                picks.append(row)
                again = usage.place(row)
                if again is not None:
                    heapq.heappush(bucket.held, again)
                others = self.counts.add(counter)
            after = self._push(counter, bucket)
            for place in list(self.classes) if others else {before, after}:
                self._compare(place)
        return picks
