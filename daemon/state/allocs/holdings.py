"""All allocations that use room on nodes, for counting usage again: as blocks if possible, else as single rows. Pure.

Theory: a million allocations are a few thousand blocks. Most of their rows have changed only through the node's
reports. As long as such a row has not ended, it uses what its block says. So only the ended patches and the complete
rows are read, and each block is returned as columns without them.
"""

from collections.abc import Iterator
from itertools import chain

import numpy as np
from msgspec.structs import replace

from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.enums import ClientStatus
from daemon.state.allocs.block_columns import only_rows
from daemon.state.allocs.rows import COLLECTED, NO_SLOT, ROW_BITS, ROW_MASK, Patch, Row, StoredBlock
lazy from daemon.state.allocs.table import AllocTable


def holdings(table: AllocTable) -> tuple[Iterator[AllocBlock], Iterator[Allocation]]:
    """(blocks of rows that use what their block says, all other allocations)."""
    slots = [*table.ended, *(row.slot for row in table.rows.values() if row.slot != NO_SLOT)]
    apart: dict[int, list[int]] = {}
    for slot in slots:
        apart.setdefault(slot >> ROW_BITS, []).append(slot & ROW_MASK)
    blocks = (_block(table, entry, apart.get(entry.number, [])) for entry in table.blocks.values())
    return (block for block in blocks if block.count), map(table.read, table.rows.values())


def failed_since(table: AllocTable, time_ns: int) -> Iterator[Allocation]:
    """Failed allocations that changed after that time. Reads only the changed rows."""
    found: list[Row] = []
    rows: Iterator[Row] = chain(filter(None, map(table.patches.get, table.ended)), table.rows.values())
    for row in rows:
        facts = row if isinstance(row, Patch) else row.alloc
        if facts.client_status == ClientStatus.FAILED and facts.modify_time_ns > time_ns:
            found.append(row)
    return iter(sorted(map(table.read, found), key=lambda alloc: alloc.id))


def _block(table: AllocTable, entry: StoredBlock, apart: list[int]) -> AllocBlock:
    """The block with its nodes, without the rows that use something else or nothing."""
    codes = np.frombuffer(entry.codes, dtype="<u4").tolist()
    block = replace(entry.facts, nodes=tuple(map(table.codes.ids.__getitem__, codes)))
    if not apart and not entry.collected:
        return block
    keep = np.ones(block.count, dtype=np.bool_)
    if entry.collected:
        keep = np.frombuffer(entry.mask, dtype=np.uint8) != COLLECTED
    keep[apart] = False
    return only_rows(block, keep)
