"""Counts how many allocations hold each port, core or device of a node, by row of the fleet. Pure.

Theory: one port, core or device may have several holders: a replacement may wait for its predecessor to end, and a
static port may be shared. It is free when its last holder is gone. Rows without holders are not stored.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Any

from daemon.model.alloc import Allocation


def count_holders[K: (int, str)](
    table: dict[int, dict[K, int]], row: int, things: Iterable[K], sign: int
) -> None:
    """Add one holder (or, with `sign` -1, remove one) of each of these."""
    held = table.setdefault(row, {})
    for thing in things:
        count = held.get(thing, 0) + sign
        if count:
            held[thing] = count
        else:
            held.pop(thing, None)
    if not held:
        del table[row]


def listed[K: (int, str)](*tables: dict[K, int] | None) -> list[K]:
    """Everything that is held in these tables, sorted; repeated once for each holder."""
    total: Counter[Any] = Counter()
    for held in tables:
        total.update(held or {})
    return sorted(total.elements())


def counted[K: (int, str)](things: Iterable[K]) -> dict[K, int]:
    """The counts for a list as `listed` makes it."""
    return dict(Counter(things))


def ports_of(alloc: Allocation) -> tuple[int, ...]:
    """The host ports that the allocation uses."""
    return tuple(port.value for port in alloc.allocated_resources.shared.ports if port.value)
