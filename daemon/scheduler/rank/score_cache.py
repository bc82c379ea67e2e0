"""Caches the free capacity, packing score and key of every row for one ask, across evaluations. Pure.

Theory: most evaluations have the same ask as an earlier one, and only a few rows change between two evaluations. So the
columns are computed once per ask, and later only for rows whose usage has changed. They do not depend on a job: the
ranker adds masks, ports, anti-affinity and the plan's own changes. Only a few asks are cached; the least
recently used one is evicted.
"""

from collections import OrderedDict
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints, true_rows, upright
from daemon.fleet.fleet import Fleet
from daemon.scheduler.fit.feasible import cached
from daemon.scheduler.ids import order_numbers
from daemon.scheduler.rank.score import CLOSED, Floats, exponents, key_rows, pack_rows, tie_numbers

Ask = tuple[int, int, int, int]

#: number of asks whose columns are kept; each takes about 20 bytes per node.
_ENTRIES_MAX = 16
_MANY = 1 << 40
#: the order in which a shortage is reported: the limit of allocations, then cpu, memory, disk.
ORDER = (3, 0, 1, 2)


class Columns(NamedTuple):
    """For some rows: how many more fit, the packing score of one more, and its key if nothing else counts."""

    left: Ints
    pack: Floats
    keys: Ints
    #: the first resource in `ORDER` that is short, as an index of RESOURCES; -1 where one more fits.
    short: NDArray[np.int8]


@dataclass
class _CacheEntry:
    shape_version: int
    usage_version: int
    columns: Columns


def cached_scores(fleet: Fleet, ask: Ask, *, spread: bool = False) -> Columns:
    """Columns of all rows for one more of `ask`. Callers must not change them. `spread`: the algorithm."""
    kept: OrderedDict[tuple[Ask, bool], _CacheEntry] = fleet.cache.setdefault("scores", OrderedDict())
    key = (ask, spread)
    found = kept.get(key)
    if found is None or found.shape_version != fleet.shape_version:
        columns = _compute(ask, fleet.capacity, fleet.total, lines_of(fleet), ties_of(fleet), spread)
        found = kept[key] = _CacheEntry(fleet.shape_version, fleet.usage_version, columns)
        if len(kept) > _ENTRIES_MAX:
            kept.popitem(last=False)
    elif found.usage_version != fleet.usage_version:
        rows = true_rows(fleet.usage_stamp > found.usage_version)
        fresh = columns_of(fleet, ask, rows, fleet.total, spread=spread)
        found.columns.left[rows] = fresh.left
        found.columns.pack[rows] = fresh.pack
        found.columns.keys[rows] = fresh.keys
        found.columns.short[rows] = fresh.short
        found.usage_version = fleet.usage_version
    kept.move_to_end(key)
    return found.columns


def columns_of(fleet: Fleet, ask: Ask, rows: Ints, used: Ints, *, spread: bool = False) -> Columns:
    """Like `cached_scores`, for some rows, with the usage given. `used` has all rows."""
    capacity, lines = fleet.capacity.take(rows, axis=1), lines_of(fleet).take(rows, axis=1)
    return _compute(ask, capacity, used.take(rows, axis=1), lines, ties_of(fleet).take(rows), spread)


def _compute(ask: Ask, capacity: Ints, used: Ints, lines: Floats, ties: Ints, spread: bool) -> Columns:
    free = capacity - used
    if min(ask) > 0:
        left: Ints = np.minimum.reduce(free // upright(ask))
    else:
        # every allocation takes one of the node's limit of allocations.
        left = free[3]
        for i in range(3):
            fitting = free[i] // ask[i] if ask[i] > 0 else np.where(free[i] >= 0, _MANY, 0)
            np.minimum(left, fitting, out=left)
    np.maximum(left, 0, out=left)
    pack = pack_rows(used, ask, lines, spread=spread)
    keys = key_rows(pack, ties)
    short = _nothing_short(len(left))
    full = true_rows(left == 0)
    if len(full):
        keys[full] = CLOSED
        short[full] = _first_short(free.take(full, axis=1), ask)
    return Columns(left, pack, keys, short)


def lines_of(fleet: Fleet) -> Floats:
    """`exponents` of all rows."""
    return cached(fleet, "exponents", lambda: exponents(fleet.capacity))


def ties_of(fleet: Fleet) -> Ints:
    """Numbers that put rows with equal scores into an order. Each owner of a fleet has its own order."""
    kept: tuple[int, Ints] | None = fleet.cache.get("ties")
    if kept is None or len(kept[1]) != fleet.length or kept[0] != fleet.order:
        kept = fleet.cache["ties"] = (fleet.order, tie_numbers(order_numbers(fleet.order, fleet.length)))
    return kept[1]


def shortage(fleet: Fleet, ask: Ask, rows: Ints, used: Ints) -> NDArray[np.int8]:
    """For each row, the first resource in `ORDER` that is short, as an index of RESOURCES; -1: none."""
    return _first_short(fleet.capacity.take(rows, axis=1) - used.take(rows, axis=1), ask)


def _nothing_short(length: int) -> NDArray[np.int8]:
    # np.full takes several times as long for a few rows.
    short = np.empty(length, dtype=np.int8)
    short.fill(-1)
    return short


def _first_short(free: Ints, ask: Ask) -> NDArray[np.int8]:
    short = _nothing_short(free.shape[1])
    for i in reversed(ORDER):
        short[free[i] < ask[i]] = i
    return short
