"""Ranker: finds the best node for one more allocation of a group, again and again. Pure.

Theory: score_cache.py keeps the keys of all rows, and the ranker corrects them where this job differs. A placement or a
stop changes only the key of its own row (and closes the rows of a property value that has reached its limit). So n
placements cost a few passes over the nodes and one heap step each. In bulk, only the best n rows can be used, so only
they enter the heap; a row that was used returns with its new key. If the group has spread blocks, keys contain only
what depends on the row alone, and the boosts are computed from the current counts.
"""

from collections.abc import Iterable
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints, Mask, true_rows
from daemon.fleet.units import NO_CORES
from daemon.scheduler.fit.distinct import Distinct, DistinctHosts, DistinctProperty
from daemon.scheduler.fit.ports import PortAsk, has_plenty, numbers_per_alloc
from daemon.scheduler.fit.unit_ask import NO_UNITS, AssignedUnits, UnitAsk, choose_units
from daemon.scheduler.rank.preferences import NO_PREFERENCES, Preferences
from daemon.scheduler.rank.score import (
    CLOSED,
    Floats,
    anti_affinity,
    best_of,
    binpack,
    final_rows,
    key_one,
    key_rows,
    loose,
    mean_cost,
    own_steps,
    part_key,
    part_rows,
    steps,
    sum_rows,
)
from daemon.scheduler.rank.score_cache import Columns, cached_scores, columns_of, shortage, ties_of
from daemon.scheduler.rank.spread import Spreads
from daemon.scheduler.working import Working

_MANY = 1 << 40
_LOOKED_FOR = 64


class Ranker:
    """Ranks the rows of `mask` for one group. After every change of `working`, call `changed(row)`."""

    def __init__(
        self,
        working: Working,
        group: str,
        *,
        mask: Mask,
        rows: Ints | None,
        ask: tuple[int, int, int, int],
        desired: int,
        ports: PortAsk,
        distinct: list[Distinct],
        preferences: Preferences = NO_PREFERENCES,
        one_a_row: bool = False,
        units: UnitAsk = NO_UNITS,
    ) -> None:
        self.working = working
        self.group = group
        self.mask = mask
        #: rows of the mask; None: every row that has capacity.
        self._rows = rows
        self.ask = ask
        self.desired = max(1, desired)
        self.ports = ports
        self.distinct = distinct
        self.ties = ties_of(working.fleet)
        self.preferences = preferences
        self.worth = preferences.worth
        self.rate = loose if preferences.loose else binpack
        #: number of score parts that every row has.
        self.terms = 1 + len(preferences.parts) + bool(units.weight)
        #: cores and devices; if the group asks for any, each row is checked separately.
        self.units = units
        self.spreads = preferences.spreads
        #: the score is only packing and anti-affinity, so the fleet's keys are right where the group is not present.
        self.plain = self.worth is None and self.spreads is None
        hosts = any(not isinstance(rule, DistinctProperty) for rule in distinct)
        self._one_a_row = one_a_row or hosts or bool(ports.exclusive)
        #: the fleet's own columns are enough as long as the plan has changed nothing.
        self._simple = self.plain and not (self._one_a_row or distinct or units)
        self._kept: Columns
        self._left: Ints | None
        self._keys: Ints | None
        #: how many best rows were searched for, and the rows that were found; None: keys have changed since.
        self._best: tuple[int, list[int]] | None
        self.refresh()

    @property
    def present(self) -> Ints:
        """Allocations of the group on each row."""
        return self.working.counts(self.working.present, self.group)

    @property
    def left(self) -> Ints:
        """How many more each row can take."""
        if self._left is None:
            self._fill()
        assert self._left is not None
        return self._left

    @property
    def keys(self) -> Ints:
        """Ranking key of each row, CLOSED where none fits."""
        if self._keys is None:
            self._fill()
        assert self._keys is not None
        return self._keys

    @property
    def columns(self) -> tuple[Ints, Ints]:
        """`left` and `keys`. Values of rows outside the mask have no meaning."""
        return (self._kept.left, self._kept.keys) if self._keys is None else (self.left, self._keys)

    @cached_property
    def _numbers(self) -> Ints:
        return numbers_per_alloc(self.working.fleet, self.ports)

    def refresh(self) -> None:
        """Compute everything again."""
        self._best = self._left = self._keys = None
        self._kept = cached_scores(self.working.fleet, self.ask, spread=self.preferences.loose)
        simple = self._simple and self.working.untouched(self.group)
        if not simple or not has_plenty(self.working, self.ports, self._kept.left):
            self._fill()

    def _fill(self) -> None:
        """Create this plan's own columns."""
        self._best = None
        working, kept, everywhere = self.working, self._kept, self._rows is None
        # arithmetic, because selecting by an irregular mask costs five times as much.
        self._left = left = kept.left.copy() if everywhere else kept.left * self.mask
        if self._one_a_row:
            np.minimum(left, 1, out=left)
        if self.ports.dynamic:
            np.minimum(left, working.free_dynamic // self._numbers, out=left)
        own = self.own_rows()
        if self.worth is None:
            # also right for groups with spread blocks: packing is a row's only part, so the sum is also the mean.
            is_same = everywhere and not self.ports.dynamic
            self._keys = kept.keys.copy() if is_same else kept.keys | (left <= 0) * np.int64(CLOSED)
        else:
            rows = slice(None) if self._rows is None else self._rows
            self._keys = np.full(len(left), CLOSED, dtype=np.int64)
            self._keys[rows] = self._keys_of(kept.pack[rows], rows)
            self._keys[true_rows(left <= 0)] = CLOSED
        self._correct(own)
        for port in self.ports.exclusive:
            self.close(working.rows_with_port(port.value))
        for rule in self.distinct:
            self.close(true_rows(~rule.open_rows(working)))
        if self.units:
            self._one_by_one()

    def _one_by_one(self) -> None:
        """Rank each row separately when the group asks for cores or devices, because no column contains them."""
        for row in true_rows(self.left > 0).tolist():
            self.left[row] = self._fitting(row)
            self.keys[row] = self._key(row) if self.left[row] > 0 else CLOSED

    def assigned(self, row: int) -> AssignedUnits | None:
        """Cores and devices for one more allocation on the row; None when too few are free."""
        return choose_units(self.working, row, self.units)

    def ask_at(self, row: int) -> tuple[int, int, int, int]:
        """What one more allocation uses on the row. Each reserved core counts with the MHz of the node's cores."""
        count = self.units.core_count if self.units else 0
        if not count:
            return self.ask
        _, core_mhz = self.working.fleet.units.cores.get(row, NO_CORES)
        return (self.ask[0] + count * core_mhz, *self.ask[1:])

    def own_rows(self) -> Ints:
        """Rows for which the fleet's columns are wrong: the plan has changed them, or the group is there."""
        touched = self.working.touched
        if self.working.untouched(self.group):
            return np.zeros(0, dtype=np.int64)
        is_own = self.present > 0
        is_own[np.fromiter(touched, dtype=np.int64, count=len(touched))] = True
        return true_rows(is_own)

    def _correct(self, rows: Ints) -> None:
        """Compute `left` and `keys` of these rows for this plan."""
        rows = rows[self.mask[rows]]
        if not len(rows):
            return
        working = self.working
        left, pack, *_ = columns_of(
            working.fleet, self.ask, rows, working.used, spread=self.preferences.loose
        )
        if self._one_a_row:
            np.minimum(left, 1, out=left)
        if self.ports.dynamic:
            np.minimum(left, working.free_dynamic[rows] // self._numbers[rows], out=left)
        np.maximum(left, 0, out=left)
        keys = self._keys_of(pack, rows)
        keys[left == 0] = CLOSED
        self.left[rows], self.keys[rows] = left, keys

    def _keys_of(self, pack: Floats, rows: Ints | slice) -> Ints:
        """Keys of rows, from their packing part."""
        ties = self.ties[rows]
        present = None if self.working.untouched(self.group) else self.present[rows]
        worth = None if self.worth is None else self.worth[rows]
        if self.spreads is not None:
            return part_rows(sum_rows(pack, present, self.desired, worth), ties)
        return key_rows(final_rows(pack, present, self.desired, worth, self.terms), ties)

    def close(self, rows: Ints | list[int]) -> None:
        """Take no more of these rows, until they change."""
        self._best = None
        self.left[rows] = 0
        self.keys[rows] = CLOSED

    def changed(self, row: int) -> None:
        """The plan placed or stopped something on the row."""
        if any(isinstance(rule, DistinctProperty) for rule in self.distinct):
            # the count of a value has changed: any row with that value may open or close.
            self.refresh()
            return
        self._best = None
        self.left[row] = self._fitting(row)
        self.keys[row] = self._key(row) if self.left[row] > 0 else CLOSED

    def numbers(self, row: int) -> int:
        """How many free dynamic ports one allocation needs on the row."""
        return int(self._numbers[row]) if self.ports.dynamic else 0

    def is_open(self, row: int) -> bool:
        """True when no distinct rule forbids one more there."""
        return all(
            rule.is_open(self.working, row)
            if isinstance(rule, DistinctHosts)
            else bool(rule.open_rows(self.working)[row])
            for rule in self.distinct
        )

    def _fitting(self, row: int) -> int:
        if not self.mask[row]:
            return 0
        working = self.working
        fitting = _MANY
        for i, amount in enumerate(self.ask_at(row)):
            free = int(working.fleet.capacity[i, row] - working.used[i, row])
            fitting = min(fitting, free // amount if amount > 0 else (_MANY if free >= 0 else 0))
        if self.ports.dynamic:
            fitting = min(fitting, int(working.free_dynamic[row]) // int(self._numbers[row]))
        if any(working.port_taken(row, port.value) for port in self.ports.exclusive):
            fitting = 0
        if any(isinstance(rule, DistinctHosts) and not rule.is_open(working, row) for rule in self.distinct):
            fitting = 0
        if self.units and fitting > 0:
            fitting = int(self.assigned(row) is not None)
        return max(0, min(fitting, 1) if self._one_a_row else fitting)

    def short(self, rows: Ints) -> NDArray[np.int8]:
        """For each row, the first resource that is short, as an index of RESOURCES; -1: none."""
        if self._keys is None:
            return self._kept.short[rows]
        return shortage(self.working.fleet, self.ask, rows, self.working.used)

    def packed(self, row: int, cpu: int, memory: int) -> float:
        """The packing part of the row when this much cpu and memory is used."""
        capacity = self.working.fleet.capacity
        cpu_whole, memory_whole = capacity.item(0, row), capacity.item(1, row)
        return self.rate(
            1.0 - cpu / cpu_whole if cpu_whole > 0 else 0.0,
            1.0 - memory / memory_whole if memory_whole > 0 else 0.0,
        )

    @property
    def only_packs(self) -> bool:
        """True when the packing part is the whole score on every row."""
        return self.plain and not self.units and self.working.untouched(self.group)

    def worth_of(self, row: int) -> float:
        """Sum of the parts that do not depend on what is placed."""
        return 0.0 if self.worth is None else float(self.worth[row])

    def own_sum(self, row: int) -> tuple[float, int]:
        """Sum and number of the score parts that depend on the row alone, for one more allocation."""
        used, present = self.working.used, int(self.present[row])
        ask = self.ask_at(row)
        pack = self.packed(row, int(used[0, row]) + ask[0], int(used[1, row]) + ask[1])
        if self.units.weight and (assigned := self.assigned(row)) is not None:
            pack += assigned.score
        total = pack + self.worth_of(row) + anti_affinity(present, self.desired)
        return total, self.terms + (present > 0)

    def _key(self, row: int, penalty: float = 0.0) -> int:
        total, terms = self.own_sum(row)
        tie = int(self.ties[row])
        if self.spreads is not None:
            return part_key(total, tie)
        return key_one((total - penalty) / (terms + (penalty > 0)), tie)

    def pick(self, penalised: Iterable[int] = (), preferred: int = -1) -> int:
        """Best row for one more, -1 when none can take it."""
        if preferred >= 0 and self.keys[preferred] != CLOSED:
            return preferred
        worse = [row for row in penalised if row >= 0 and self.keys[row] != CLOSED]
        if self.spreads is not None:
            rows, costs = self._costs(self.spreads, worse)
            if not len(rows):
                return -1
            rows = rows[costs == costs.min()]
            return int(rows[np.argmin(self.ties[rows])])
        kept = self.keys[worse]
        for row in worse:
            self.keys[row] = self._key(row, 1.0)
        best = int(np.argmin(self.keys))
        found = self.keys[best] != CLOSED
        self.keys[worse] = kept
        return best if found else -1

    def _costs(self, spreads: Spreads, penalised: list[int]) -> tuple[Ints, Ints]:
        """Open rows and their costs, boosts included."""
        rows = true_rows(self.keys != CLOSED)
        boosts = np.rint(spreads.boosts(spreads.counts(self.working)) * 1e6).astype(np.int64)
        boost = boosts[spreads.combination[rows]]
        own = own_steps(self.keys[rows])
        terms = self.terms + (self.present[rows] > 0)
        worse = np.isin(rows, penalised)
        own[worse] -= steps(1.0)
        terms[worse] += 1
        return rows, mean_cost(own, boost, terms)

    def best_rows(self, count: int) -> list[int]:
        """The `count` best rows at this moment, best first."""
        if self.spreads is not None:
            if level := self._level_rows(self.spreads, count):
                return level
            rows, costs = self._costs(self.spreads, [])
            if len(rows) > count:
                kept = costs <= np.partition(costs, count - 1)[count - 1]
                rows, costs = rows[kept], costs[kept]
            order = np.lexsort((self.ties[rows], costs))[:count]
            return rows[order].tolist()  # type: ignore[no-any-return]
        if self._best is None or count > self._best[0]:
            # one search finds the rows that will be used and those that are only shown.
            most = max(count, min(self.desired, _LOOKED_FOR))
            self._best = most, self._find(most)
        return self._best[1][:count]

    def _level_rows(self, spreads: Spreads, count: int) -> list[int]:
        """`best_rows` when boosts do not matter: even blocks, nothing placed, and the best rows have all attributes.

        Rows that lack an attribute are worse than any of these. An empty list means that the boosts must be computed.
        """
        if self.terms > 1 or not self.working.untouched(self.group):
            return []
        rows = self._find(count) if all(block.desired is None for block in spreads.blocks) else []
        return [] if any((block.counter_of[rows] < 0).any() for block in spreads.blocks) else rows

    def _find(self, count: int) -> list[int]:
        if self._keys is not None:
            return best_of(self._keys, count)
        return best_of(self._kept.keys if self._rows is None else self._kept.keys[self._rows], count)

    def full_rows(self, mask: Mask) -> Ints:
        """The rows of `mask` that have no room for one more. All of them must be feasible."""
        return true_rows(mask & (self._kept.short >= 0 if self._keys is None else self.left <= 0))
