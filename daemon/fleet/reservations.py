"""Reservation: the usage that a plan's placements add to the fleet, before the state contains them. Pure."""

from collections.abc import Sequence
from itertools import chain, repeat

import msgspec
import numpy as np

from daemon.fleet.columns import Ints, true_rows, upright
from daemon.fleet.deltas import amounts
from daemon.fleet.holders import ports_of
from daemon.fleet.units import units_of
from daemon.model.alloc import AllocBlock, picked
from daemon.model.resources import usage_of
from daemon.model.scheduling.plan import Plan


class Reservation(msgspec.Struct, frozen=True):
    """Amounts for distinct rows, and the ports taken.

    `amounts` has the shape (4, k), or (4, 1) when all rows get the same amounts.
    """

    rows: Ints
    amounts: Ints
    ports: tuple[tuple[int, int], ...] = ()
    #: (row, cores and device instances) of each placement that uses any.
    units: tuple[tuple[int, tuple[str, ...]], ...] = ()

    @property
    def port_rows(self) -> list[int]:
        """Rows on which the plan takes ports."""
        return sorted({row for row, _ in self.ports})


def block_rows(block: AllocBlock, row_of: dict[str, int]) -> Ints:
    """The fleet row of each of the block's nodes; -1 for a node that the fleet does not know."""
    return node_rows_of((block,), row_of)


def node_rows_of(blocks: Sequence[AllocBlock], row_of: dict[str, int]) -> Ints:
    """Like `block_rows`, for several blocks, one after the other."""
    nodes = list(chain.from_iterable([block.nodes for block in blocks]))
    try:
        return np.fromiter(picked(row_of, nodes), dtype=np.int64, count=len(nodes))
    except KeyError:
        return np.fromiter(map(row_of.get, nodes, repeat(-1)), dtype=np.int64)


def block_positions(block: AllocBlock) -> Ints:
    """For each placement, the position of its node in `block.nodes`."""
    return np.frombuffer(block.node_rows, dtype="<u4").astype(np.int64)


def block_ports(block: AllocBlock) -> list[Ints]:
    """For each port label, the port numbers of all placements."""
    return [np.frombuffer(column.values, dtype="<u2").astype(np.int64) for column in block.ports]


def reservation_of_blocks(
    blocks: Sequence[AllocBlock], rows: Ints, ports: tuple[tuple[int, int], ...] = ()
) -> Reservation:
    """The reservation for several blocks.

    `rows`: the rows of their nodes, block after block; `ports`: (row, port) of their placements.
    """
    sizes = [len(block.nodes) for block in blocks]
    positions = np.frombuffer(b"".join(block.node_rows for block in blocks), dtype="<u4").astype(np.int64)
    starts = np.cumsum([0, *sizes[:-1]])
    positions += np.repeat(starts, [block.count for block in blocks])
    counts = np.bincount(positions, minlength=len(rows))
    usage = np.array([amounts(usage_of(block.allocated_resources)) for block in blocks], dtype=np.int64)
    added = usage.repeat(sizes, axis=0).T * counts
    order = rows.argsort(kind="stable")
    grouped = rows.take(order)
    fresh = np.ones(len(rows), dtype=np.bool_)
    np.not_equal(grouped[1:], grouped[:-1], out=fresh[1:])
    firsts = true_rows(fresh)
    sums = np.add.reduceat(added.take(order, axis=1), firsts, axis=1)
    return Reservation(grouped.take(firsts), sums, ports)


def _one_a_node(block: AllocBlock, row_of: dict[str, int]) -> Reservation | None:
    """The reservation for a block without ports that puts one allocation on each node, as most small blocks do.

    None: the block is of another kind.
    """
    rows = list(map(row_of.get, block.nodes))
    if block.count != len(rows) or block.ports or None in rows:
        return None
    return Reservation(np.array(rows, dtype=np.int64), upright(amounts(usage_of(block.allocated_resources))))


def reservation_of(plan: Plan, row_of: dict[str, int]) -> Reservation:
    """The reservation for all placements of a plan. Nodes that the fleet does not know are left out."""
    if (
        len(plan.blocks) == 1
        and not plan.allocs
        and (held := _one_a_node(plan.blocks[0], row_of)) is not None
    ):
        return held
    if len(plan.blocks) > 1 and not plan.allocs and not any(block.ports for block in plan.blocks):
        rows = node_rows_of(plan.blocks, row_of)
        if rows.min(initial=0) >= 0:
            return reservation_of_blocks(plan.blocks, rows)
    row_parts: list[Ints] = []
    amount_parts: list[Ints] = []
    ports: list[tuple[int, int]] = []
    for block in plan.blocks:
        usage = np.array(amounts(usage_of(block.allocated_resources)), dtype=np.int64)
        rows = block_rows(block, row_of)
        positions = block_positions(block)
        counts = np.bincount(positions, minlength=len(rows))
        if len(rows) and rows.min() < 0:
            known = rows >= 0
            row_parts.append(rows[known])
            amount_parts.append(usage[:, None] * counts[known])
        else:
            row_parts.append(rows)
            amount_parts.append(usage[:, None] * counts)
        for values in block_ports(block):
            pairs = zip(rows[positions].tolist(), values.tolist(), strict=True)
            ports.extend(pair for pair in pairs if pair[0] >= 0)
    if len(row_parts) == 1 and not plan.allocs:
        # the nodes of a single block are distinct already.
        distinct, sums = row_parts[0], amount_parts[0]
        return Reservation(distinct, sums, tuple(ports))
    singles = [alloc for alloc in plan.allocs if alloc.node_id in row_of]
    for alloc in singles:
        ports.extend((row_of[alloc.node_id], port) for port in ports_of(alloc))
    row_parts.append(np.array([row_of[alloc.node_id] for alloc in singles], dtype=np.int64))
    single_amounts = [amounts(usage_of(alloc.allocated_resources)) for alloc in singles]
    amount_parts.append(np.array(single_amounts, dtype=np.int64).reshape(len(singles), 4).T)
    distinct, inverse = np.unique(np.concatenate(row_parts), return_inverse=True)
    added = np.concatenate(amount_parts, axis=1)
    sums = np.zeros((4, len(distinct)), dtype=np.int64)
    for i in range(4):
        np.add.at(sums[i], inverse, added[i])
    return Reservation(
        rows=distinct,
        amounts=sums,
        ports=tuple(ports),
        units=tuple((row_of[alloc.node_id], units) for alloc in singles if (units := units_of(alloc))),
    )
