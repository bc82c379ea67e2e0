"""Exact scores of nodes, for all of them at once and for a single one. Pure.

Theory: the final score is the mean of the parts that apply. Packing always applies. Anti-affinity applies where the
group is on the node already, preferences where the group has any, and the penalty where an earlier attempt failed. For
ranking, scores become integers in steps of 1e-6, so that equal scores compare as equal. Below the score, a key contains
the seeded tie number and the row, so one int64 gives the complete order. If the group has spread blocks, a key contains
the sum of the row's own parts instead of the mean. The boost is added, and the mean taken, when rows are compared
(`mean_cost`).
"""

from functools import lru_cache
from typing import Any

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints, true_rows

Floats = NDArray[np.float32]
Doubles = NDArray[np.float64]
_LN10 = np.float32(np.log(10.0))

#: a key of a row that cannot take any.
CLOSED = int(np.iinfo(np.int64).max)
_STEP = 1_000_000
COST_SHIFT = 41
ROW_MASK = (1 << 21) - 1
TIE_MASK = (1 << COST_SHIFT) - 1
_MOST_COST = (1 << 22) - 1
#: rows of one stretch in the search for the best.
_STRIDE = 64
#: while workers conflict with each other, a worker takes a row of its own share if it is worse by no more than this.
NEAR_STEPS = 10_000
#: the best sum of a row's own parts: packing and affinities, 1 each.
_BEST_SUM = 2 * _STEP


def binpack(cpu_free: float, memory_free: float) -> float:
    """Score of one node from the free shares after placing."""
    total: float = 10.0**cpu_free + 10.0**memory_free
    return min(18.0, max(0.0, 20.0 - total)) / 18.0


def loose(cpu_free: float, memory_free: float) -> float:
    """Like `binpack`, for the algorithm `spread`, which prefers free nodes."""
    total: float = 10.0**cpu_free + 10.0**memory_free
    return min(18.0, max(0.0, total - 2.0)) / 18.0


def exponents(capacity: Ints) -> Floats:
    """The exponents in `binpack` as straight lines: per row, the change per used unit, and the value of an empty node.

    Shape: (4, rows): the changes for cpu and memory, then the values. A node without capacity has nothing free: both
    are 0.
    """
    whole = capacity[:2].astype(np.float32)
    found: Floats = np.zeros((4, capacity.shape[1]), dtype=np.float32)
    np.divide(-_LN10, whole, out=found[:2], where=whole > 0)
    found[2:][whole > 0] = _LN10
    return found


@lru_cache(maxsize=256)
def _as_column(ask: tuple[int, ...]) -> Floats:
    """Cpu and memory of an ask, as a column that can be added to others."""
    return np.array(ask[:2], dtype=np.float32)[:, None]


def pack_rows(used: Ints, ask: tuple[int, ...], lines: Floats, *, spread: bool = False) -> Floats:
    """`binpack`, or `loose`, for whole columns. The error is below 4e-7, which is less than one step of the ranking.

    `lines`: the result of `exponents` for the same rows. Single precision makes the exponentials ten times as fast, and
    they take most of the time of an evaluation.
    """
    power = used[:2].astype(np.float32)
    power += _as_column(ask)
    power *= lines[:2]
    power += lines[2:]
    np.exp(power, out=power)
    score: Floats = power[0]
    score += power[1]
    if spread:
        score -= 2.0
    else:
        np.subtract(20.0, score, out=score)
    np.maximum(score, 0.0, out=score)
    np.minimum(score, 18.0, out=score)
    score /= 18.0
    return score


def crowding(present: Any, desired: int) -> Any:
    """Cost of one more on a node that has the group: the share of the group that is then there. Also for columns."""
    return (present + 1) / desired


def anti_affinity(present: int, desired: int) -> float:
    """The anti-affinity part of a node; 0 if the group is not there."""
    part: float = -crowding(present, desired) if present > 0 else 0.0
    return part


def final_rows(
    pack: Floats, present: Ints | None, desired: int, worth: Doubles | None = None, terms: int = 1
) -> Floats | Doubles:
    """Means of the parts of all rows, without penalties and boosts. `terms`: number of parts that every row has.

    `present`: allocations of the group on each row; None: there are none.
    """
    held = None if present is None else true_rows(present > 0)
    if present is None or held is None or not len(held):
        return pack if worth is None else sum_rows(pack, None, desired, worth) / terms
    if worth is not None:
        return sum_rows(pack, present, desired, worth) / np.where(present > 0, terms + 1.0, float(terms))
    halves = pack.copy()
    halves[held] = (pack[held] - crowding(present[held], desired)) / 2.0
    return halves


def sum_rows(pack: Floats, present: Ints | None, desired: int, worth: Doubles | None) -> Doubles:
    """Sums of the same parts."""
    total: Doubles = pack.astype(np.float64) if worth is None else pack + worth
    if present is not None:
        held = true_rows(present > 0)
        total[held] -= crowding(present[held], desired)
    return total


def key_rows(scores: Floats | Doubles, ties: Ints) -> Ints:
    """Ranking keys from mean scores; the smallest is the best. `ties`: the result of `tie_numbers`.

    Single precision has an error below 2e-7, and takes a third of the time.
    """
    scores = scores.astype(np.float32, copy=False)
    costs = np.rint((np.float32(2.0) - scores) * np.float32(_STEP)).astype(np.int64)
    return _keys(costs, ties)


def key_one(score: float, tie: int) -> int:
    """Ranking key of one row."""
    return (min(round((2.0 - score) * _STEP), _MOST_COST) << COST_SHIFT) | tie


def least_again(terms: int, desired: int) -> int:
    """A bound below the keys of all rows that have taken one of the group, even if their other parts are best."""
    best = (terms - 2 / desired) / (terms + 1)
    return key_one(best, 0) - (1 << COST_SHIFT)


def part_rows(totals: Doubles, ties: Ints) -> Ints:
    """Ranking keys from sums, to which boosts will be added."""
    return _keys(_BEST_SUM - np.rint(totals * _STEP).astype(np.int64), ties)


def part_key(total: float, tie: int) -> int:
    """Like `part_rows`, for one row."""
    return (min(_BEST_SUM - round(total * _STEP), _MOST_COST) << COST_SHIFT) | tie


def _keys(costs: Ints, ties: Ints) -> Ints:
    """Put the costs above the ties. All costs beyond the limit (scores about 2 below the others) become equal."""
    keys: Ints = np.minimum(costs, _MOST_COST)
    keys <<= COST_SHIFT
    keys |= ties
    return keys


def own_steps[T: (int, Ints)](keys: T) -> T:
    """The sums that the keys of `part_rows` contain, in steps."""
    return _BEST_SUM - (keys >> COST_SHIFT)


def steps(score: float) -> int:
    """A part as a whole number of steps."""
    return round(score * _STEP)


def mean_cost[T: (int, Ints)](own: T, boost: T, terms: T) -> T:
    """The negative mean, in steps, of a row's parts and its boost. A boost of 0 does not count as a part.

    `own`: sum of the row's parts; `terms`: their number.
    """
    terms = terms + (boost != 0)
    cost: T = -((2 * (own + boost) + terms) // (2 * terms))
    return cost


def boosted(key: int, boost: int, terms: int) -> int:
    """A key of `part_rows` with the boost added and the mean taken: `mean_cost` for one row, above its tie."""
    terms += boost != 0
    cost = -((2 * (_BEST_SUM - (key >> COST_SHIFT) + boost) + terms) // (2 * terms))
    return (cost << COST_SHIFT) | (key & TIE_MASK)


def tie_numbers(shuffle: Ints) -> Ints:
    """The bits below the cost: 20 seeded bits, then the row."""
    numbers: Ints = (shuffle << 21) | np.arange(len(shuffle), dtype=np.int64)
    return numbers


def best_of(keys: Ints, count: int) -> list[int]:
    """Rows of the `count` smallest keys, best first."""
    if count < len(keys) // _STRIDE:
        # each stretch gives its best key: keys above the `count` smallest of these cannot be in the result.
        heads = np.minimum.reduceat(keys, _stretches(len(keys)))
        heads.partition(count - 1)
        keys = keys.take(true_rows(keys <= heads[count - 1]))
    keys = keys[keys != CLOSED]
    if len(keys) > count:
        keys.partition(count - 1)
        keys = keys[:count]
    keys.sort()
    best: list[int] = (keys & ROW_MASK).tolist()
    return best


@lru_cache(maxsize=8)
def _stretches(length: int) -> Ints:
    return np.arange(0, length, _STRIDE)


def share_numbers(ties: Ints, shares: int) -> Ints:
    """For each row, the number of the share that it belongs to. All workers compute the same numbers."""
    rows = (ties & ROW_MASK).astype(np.uint64)
    return ((rows * np.uint64(0x9E3779B97F4A7C15)) >> np.uint64(40)).astype(np.int64) % shares
