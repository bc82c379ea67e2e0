"""Lists allocations by age, the newest first, and creates only those that a page shows. Pure.

Theory: blocks and rows are visited by the index of the entry that created them, the newest first. Within one entry they
are in the order of names and ids, which are known from a block's columns without creating its rows. So a page costs as
much as it shows, plus one check of each block, however many allocations there are.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.state.allocs.rows import COLLECTED, StoredBlock
from daemon.state.allocs.table import AllocTable

#: (namespace, job id) -> whether its allocations are wanted.
Wanted = Callable[[str, str], bool]


class Found(NamedTuple):
    """One allocation in the order of age, not created yet."""

    create_index: int
    name: str
    id: str
    make: Callable[[], Allocation | None]

    @property
    def key(self) -> str:
        """Sort key, in the order of the list."""
        return f"{2**62 - self.create_index:019d}.{self.name}.{self.id}"


def index_of_key(key: str) -> int:
    """The create_index in a key; for an invalid key the largest possible one."""
    digits = key.partition(".")[0]
    return 2**62 - int(digits) if digits.isdecimal() and len(digits) < 20 else 2**62


def newest(table: AllocTable, start: int | None, wanted: Wanted, backwards: bool = False) -> Iterator[Found]:
    """All allocations from the create_index `start` on, newest first or backwards. The table must not change."""
    low, high = (0, 2**62) if start is None else (start, 2**62) if backwards else (0, start)
    entries: dict[int, list[StoredBlock]] = {}
    for entry in table.blocks.values():
        facts = entry.facts
        if low <= facts.create_index <= high and wanted(facts.namespace, facts.job_id):
            entries.setdefault(facts.create_index, []).append(entry)
    of_rows = (each for each in table.row_order.down_from(high) if each >= low)
    for create_index in sorted({*entries, *of_rows}, reverse=not backwards):
        found = [row for entry in entries.get(create_index, ()) for row in _of_block(table, entry)]
        for alloc_id in table.row_order.ids(create_index):
            row = table.rows.get(alloc_id)
            if row is not None and wanted(row.alloc.namespace, row.alloc.job_id):
                found.append(Found(create_index, row.alloc.name, alloc_id, partial(table.get, alloc_id)))
        found.sort(key=lambda each: each.key, reverse=backwards)
        yield from found


def _of_block(table: AllocTable, entry: StoredBlock) -> Iterator[Found]:
    facts = entry.facts
    head = f"{facts.job_id}.{facts.task_group}["
    indexes = memoryview(facts.indexes).cast("I")
    for number in range(facts.count):
        if entry.state_of(number) != COLLECTED:
            make = partial(table.row_of, entry, number)
            yield Found(facts.create_index, f"{head}{indexes[number]}]", facts.alloc_id(number), make)
