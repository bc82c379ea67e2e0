"""Spread blocks: how much a node is preferred for its value of an attribute, given where the group is already. Pure.

Theory: a block gives each row a counter. With targets, there is one counter for each target and one for all other
values (the target `*`). Without targets (an even block), there is one for each value. A counter's boost follows from
its count; in an even block it also depends on the smallest and the largest count in use. The boosts of several blocks
are summed into one part of the score. So rows with the same counters in every block (a combination) always have the
same boost.

Not here: where the next allocation goes; that is ranker.py, and in bulk spread_one.py and spread_take.py.

Source: docs/decisions/quirks.md.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints
from daemon.fleet.fleet import Fleet
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import Spread
from daemon.scheduler.fit.feasible import cached
from daemon.scheduler.fit.targets import column_of
from daemon.scheduler.rank.score import steps
from daemon.scheduler.working import Working

#: the boost of a node that lacks the attribute, or whose value the job does not ask for.
UNWANTED = -1.0


def even_boost(count: int, least: int, most: int) -> float:
    """Boost of a value with `count` uses. `least` and `most`: the smallest and largest count in use; 0: none is."""
    if most == 0:
        return 0.0
    if count == 0:
        return most / least
    if count != least:
        return (least - count) / least
    return (most - least) / least if most > least else -1.0


class Counts:
    """Counts of one block while a plan grows, and the boosts that follow from them."""

    def __init__(self, block: SpreadBlock, counts: list[int]) -> None:
        self.block = block
        self.counts = counts
        #: count -> how many counters have it; unused counters are left out.
        self.sizes: dict[int, int] = dict(Counter(filter(None, counts))) if any(counts) else {}
        self.least, self.most = min(self.sizes, default=0), max(self.sizes, default=0)
        #: for an even block: count -> its boost now, in steps.
        self._steps: dict[int, int] = {}

    def steps(self, counter: int) -> int:
        """Boost of one counter, in steps."""
        if counter < 0 or self.block.desired is not None:
            return steps(self.boost(counter))
        count = self.counts[counter]
        found = self._steps.get(count)
        if found is None:
            found = self._steps[count] = steps(even_boost(count, self.least, self.most))
        return found

    def boost(self, counter: int) -> float:
        """Boost of one counter; -1: the row has no counter."""
        if counter < 0:
            return UNWANTED
        desired = self.block.desired
        if desired is None:
            return even_boost(self.counts[counter], self.least, self.most)
        if desired[counter] > 0.0:
            return self._target(counter, desired[counter])
        # the job wants none there: never better than the worst of the others.
        others = (self._target(i, wanted) for i, wanted in enumerate(desired) if wanted > 0.0)
        return min(UNWANTED, min(others, default=UNWANTED))

    def _target(self, counter: int, desired: float) -> float:
        return (desired - (self.counts[counter] + 1)) / desired * self.block.share

    def add(self, counter: int) -> bool:
        """Count one more. True when the boosts of other counters may have changed, too."""
        if counter < 0:
            return False
        count = self.counts[counter]
        self.counts[counter] = count + 1
        if self.block.desired is not None:
            return self.block.has_unwanted
        before = (self.least, self.most)
        sizes = self.sizes
        sizes[count + 1] = sizes.get(count + 1, 0) + 1
        if count > 0:
            sizes[count] -= 1
            if not sizes[count]:
                del sizes[count]
        self.most = max(self.most, count + 1)
        if count == 0:
            self.least = 1
        elif count == self.least and count not in sizes:
            self.least = count + 1
        if (self.least, self.most) == before:
            return False
        self._steps.clear()
        return True


class Buckets(NamedTuple):
    """Rows sorted by their counter: the rows of `counters[i]` are `rows[starts[i] : starts[i + 1]]`."""

    rows: Ints
    starts: Ints
    counters: list[int]


class SpreadBlock:
    """One block on a fleet: the counter of each row, and the number that each counter should reach. Never changes."""

    def __init__(self, fleet: Fleet, spread: Spread, share: float, count: int) -> None:
        column = column_of(fleet, spread.attribute)
        words: list[str] = [] if column is None else column.vocabulary
        codes = np.full(fleet.length, -1, dtype=np.int32) if column is None else column.codes
        self.share = share
        #: per counter the wanted number; None: even.
        self.desired: list[float] | None = None
        self.size = len(words)
        if not spread.spread_target:
            self.counter_of: Ints = codes.astype(np.int64)
        else:
            self.desired = [target.percent * count / 100 for target in spread.spread_target]
            listed = {target.value: i for i, target in enumerate(spread.spread_target)}
            rest = listed.pop("*", -1)
            whole = sum(target.percent for target in spread.spread_target)
            if rest < 0 and 0 < whole < 100:
                rest = len(self.desired)
                self.desired.append((100 - whole) * count / 100)
            table = [listed.get(word, rest) for word in words]
            self.counter_of = np.array([*table, -1], dtype=np.int64)[codes]
            self.size = len(self.desired)
        self.has_unwanted = self.desired is not None and min(self.desired) <= 0.0
        self._buckets: Buckets | None = None

    @property
    def buckets(self) -> Buckets:
        """The rows by counter, those without one (-1) first. Computed on first use."""
        if self._buckets is None:
            rows = np.argsort(self.counter_of, kind="stable")
            counters, starts = np.unique(self.counter_of[rows], return_index=True)
            self._buckets = Buckets(rows, starts, counters.tolist())
        return self._buckets

    def counts(self, planned: Ints) -> Counts:
        """Uses of each counter, from the group's allocations per row."""
        held = np.flatnonzero(planned)
        counters = self.counter_of[held]
        used = np.bincount(counters[counters >= 0], weights=planned[held][counters >= 0], minlength=self.size)
        return Counts(self, used.astype(np.int64).tolist())


def _block(fleet: Fleet, spread: Spread, share: float, count: int) -> SpreadBlock:
    """The block; it is kept and reused for jobs that spread in the same way."""
    many = count if spread.spread_target else 0
    return cached(fleet, ("spread", spread, share, many), lambda: SpreadBlock(fleet, spread, share, count))


class Spreads:
    """All blocks of one group."""

    def __init__(self, fleet: Fleet, spreads: Iterable[Spread], group: str, count: int) -> None:
        spreads = tuple(spreads)
        whole = sum(spread.weight for spread in spreads)
        self.group = group
        self.blocks = [
            _block(fleet, spread, spread.weight / whole if whole else 0.0, count) for spread in spreads
        ]
        #: the combination of each row; and for each block, the counter of each combination.
        self.combination: Ints
        self.columns: list[Ints]
        if len(self.blocks) == 1:
            self.combination = self.blocks[0].counter_of + 1
            self.columns = [np.arange(-1, self.blocks[0].size, dtype=np.int64)]
        else:
            mixed = np.zeros(fleet.length, dtype=np.int64)
            for block in self.blocks:
                mixed = mixed * (block.size + 1) + block.counter_of + 1
            _, first, self.combination = np.unique(mixed, return_index=True, return_inverse=True)
            self.columns = [block.counter_of[first] for block in self.blocks]

    def counts(self, working: Working) -> list[Counts]:
        """The counts of the blocks for the plan made so far."""
        if working.untouched(self.group):
            return [Counts(block, [0] * block.size) for block in self.blocks]
        planned = working.planned(self.group)
        return [block.counts(planned) for block in self.blocks]

    def boost(self, counts: list[Counts], combination: int) -> float:
        """The boost of one combination: the sum over the blocks."""
        return sum(
            (one.boost(int(column[combination])) for one, column in zip(counts, self.columns, strict=True)),
            0.0,
        )

    def boosts(self, counts: list[Counts]) -> NDArray[np.float64]:
        """The boosts of all combinations: for each the sum over the blocks."""
        total: NDArray[np.float64] = np.zeros(len(self.columns[0]), dtype=np.float64)
        for one, column in zip(counts, self.columns, strict=True):
            table = np.array([*(one.boost(counter) for counter in range(one.block.size)), UNWANTED])
            total += table[column]
        return total


def spreads_of(fleet: Fleet, job: Job, group: TaskGroup) -> Spreads | None:
    """The blocks of the job and of the group; None without any."""
    spreads = (*job.spreads, *group.spreads)
    return Spreads(fleet, spreads, group.name, group.count) if spreads else None
