"""Checks the plans of one answer at once. Pure.

Theory: normally plans are checked one after the other, and each check includes what the earlier plans take. If all
plans fit together, each one would also have fitted in its turn, and a few operations on columns prove it for all.
Otherwise `check_plan` checks them one by one. That is the case when they do not all fit, when a port is taken, or when
a plan does more than place blocks.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

import numpy as np

from daemon.fleet.columns import Ints
from daemon.fleet.deltas import READY
from daemon.fleet.fleet import Fleet
from daemon.fleet.reservations import (
    Reservation,
    block_ports,
    block_positions,
    node_rows_of,
    reservation_of_blocks,
)
from daemon.fleet.tracker import FleetTracker
from daemon.model.alloc import AllocBlock
from daemon.model.plan import Plan


def only_places(plan: Plan) -> bool:
    """True for a plan that only places blocks: its reservation is its whole effect on nodes."""
    return bool(plan.blocks) and not (plan.allocs or plan.stops or plan.in_place or plan.marks)


def fit_together(tracker: FleetTracker, plans: Sequence[Plan]) -> Reservation | None:
    """The reservation for all plans, if all of them fit completely; None: check them one by one."""
    if not all(map(only_places, plans)):
        return None
    fleet = tracker.fleet
    blocks = list(chain.from_iterable(plan.blocks for plan in plans))
    rows = node_rows_of(blocks, fleet.row_of)
    epochs = np.fromiter(chain.from_iterable(block.node_epochs for block in blocks), dtype=np.int64)
    if len(epochs) != len(rows) or (rows < 0).any():
        return None
    good = fleet.alive[rows] & (fleet.state[rows] == READY) & (fleet.epochs[rows] == epochs)
    if not good.all():
        return None
    ports = _free_ports(fleet, blocks, rows) if any(block.ports for block in blocks) else ()
    if ports is None:
        return None
    held = reservation_of_blocks(blocks, rows, ports)
    after = fleet.total.take(held.rows, axis=1) + held.amounts
    return held if (after <= fleet.capacity.take(held.rows, axis=1)).all() else None


def _free_ports(fleet: Fleet, blocks: Sequence[AllocBlock], rows: Ints) -> tuple[tuple[int, int], ...] | None:
    """(row, port) of every placement; None when a port is taken, or planned twice."""
    found: list[tuple[int, int]] = []
    own: set[tuple[int, int]] = set()
    start = 0
    for block in blocks:
        at = rows[block_positions(block) + start].tolist() if block.ports else []
        start += len(block.nodes)
        for column, values in zip(block.ports, block_ports(block), strict=True):
            for pair in zip(at, values.tolist(), strict=True):
                if not column.ignore_collision and (pair in own or fleet.port_taken(*pair)):
                    return None
                own.add(pair)
                found.append(pair)
    return tuple(found)
