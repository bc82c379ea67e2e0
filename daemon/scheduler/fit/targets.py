"""Turns constraints into masks over rows, with the values in the fleet's columns. Pure.

Theory: each distinct value is compared once; an index operation then gives the mask. The fleet's cache keeps the masks,
with the versions of the columns that they came from, because many jobs have the same constraints.
"""

from collections.abc import Hashable

import numpy as np

from daemon.fleet.columns import Codes, Column, Mask
from daemon.fleet.fleet import Fleet
from daemon.model.policies import Constraint
from daemon.scheduler.fit.node_values import NODE_COLUMNS, key_of
from daemon.scheduler.fit.operators import canonical, holds

_CACHED = 512


def escapes(constraint: Constraint) -> bool:
    """True when nodes of the same computed class can give different results."""
    return any("unique." in target for target in (constraint.l_target, constraint.r_target) if key_of(target))


def column_of(fleet: Fleet, target: str) -> Column | None:
    """Column of a `${...}` target; None: absent on every node."""
    key = key_of(target) or ""
    if key in NODE_COLUMNS:
        column: Column = getattr(fleet, NODE_COLUMNS[key])
        return column
    return fleet.column(key) if key.startswith(("attr.", "meta.")) else None


def constraint_mask(fleet: Fleet, constraint: Constraint) -> Mask:
    """Rows that satisfy the constraint. Callers must not change the mask."""
    left = column_of(fleet, constraint.l_target)
    right = column_of(fleet, constraint.r_target)
    stamp = (
        fleet.length,
        -1 if left is None else left.version,
        -1 if right is None else right.version,
    )
    key = (constraint.l_target, constraint.operand, constraint.r_target)
    cached = fleet.cache.get(key)
    if cached is not None and cached[0] == stamp:
        mask: Mask = cached[1]
        return mask
    mask = _evaluate(fleet, constraint, left, right)
    mask.flags.writeable = False
    remember(fleet, key, (stamp, mask))
    return mask


def remember(fleet: Fleet, key: Hashable, value: object) -> None:
    """Keep a value in the fleet's cache. A full cache drops its oldest entry."""
    if len(fleet.cache) >= _CACHED and key not in fleet.cache:
        del fleet.cache[next(iter(fleet.cache))]
    fleet.cache[key] = value


def _evaluate(fleet: Fleet, constraint: Constraint, left: Column | None, right: Column | None) -> Mask:
    literal_left = None if key_of(constraint.l_target) is not None else constraint.l_target
    literal_right = None if key_of(constraint.r_target) is not None else constraint.r_target
    operand = canonical(constraint.operand)
    if left is None and right is None:
        return np.full(fleet.length, holds(operand, literal_left, literal_right), dtype=np.bool_)
    if right is None and left is not None:
        if operand == "=" and literal_right is not None:
            equal: Mask = left.codes == left.code(literal_right)
            return equal
        table = [holds(operand, word, literal_right) for word in (*left.vocabulary, None)]
        return _lookup(table, left.codes)
    if left is None and right is not None:
        table = [holds(operand, literal_left, word) for word in (*right.vocabulary, None)]
        return _lookup(table, right.codes)
    assert left is not None and right is not None
    pairs, inverse = np.unique(np.stack((left.codes, right.codes)), axis=1, return_inverse=True)
    words_left, words_right = (*left.vocabulary, None), (*right.vocabulary, None)
    table = [holds(operand, words_left[a], words_right[b]) for a, b in pairs.T.tolist()]
    return np.array(table, dtype=np.bool_)[inverse.reshape(-1)]


def _lookup(table: list[bool], codes: Codes) -> Mask:
    """Look up the codes in the table. Code -1 (absent) takes the last entry."""
    return np.array(table, dtype=np.bool_)[codes]
