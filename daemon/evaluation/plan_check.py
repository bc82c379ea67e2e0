"""check_plan: finds the part of a plan that still fits the tentative fleet. Pure.

Theory: workers plan with fleets of different age, so two of them may use the same room. Therefore plans are checked
again, one after the other. Each node of a plan must still exist, take new work, and have the epoch for which the plan
was made. It must have room next to all committed and in-flight usage, minus what this plan stops there. What fits is
accepted; the rest is refused with a reason. A dynamic port that was taken in the meantime is replaced here; a static
one is refused. Stops need no check of their node, but a stop that belongs to a refused placement is refused with it.

Not here: changes of jobs (apply drops placements of a changed job), commits, the worker's next attempt.
"""

from typing import NamedTuple

import msgspec
import numpy as np

from daemon.evaluation.plan_capacity import FULL, AllocOf, PlanCapacity
from daemon.fleet.columns import Ints, Mask
from daemon.fleet.deltas import READY, STATE_WORDS, amounts
from daemon.fleet.reservations import block_positions, block_rows
from daemon.fleet.tracker import FleetTracker
from daemon.model.alloc import Allocation, AllocBlock, PortColumn
from daemon.model.resources import usage_of
from daemon.model.scheduling.plan import Plan, PlanResult

#: states of nodes that receive no messages now.
_AWAY = ("down", "disconnected")


class Checked(NamedTuple):
    """The part of a plan that may be committed now, and what was refused."""

    plan: Plan
    result: PlanResult


def check_plan(tracker: FleetTracker, plan: Plan, alloc_of: AllocOf) -> Checked:
    """Check a plan against the tentative fleet. `alloc_of` reads the state, to find what the plan's stops free.

    This changes nothing: `tracker.reserve` counts the accepted part.
    """
    checker = _Checker(tracker, plan, alloc_of)
    allocs = [alloc for alloc in map(checker.alloc, plan.allocs) if alloc is not None]
    blocks = [block for block in map(checker.block, plan.blocks) if block is not None]
    in_place = tuple(update for update in plan.in_place if checker.exists(update.node_id))
    rejected = checker.rejected
    if rejected and plan.all_at_once:
        nothing = msgspec.structs.replace(
            plan,
            blocks=(),
            allocs=(),
            stops=(),
            in_place=(),
            marks=(),
            deployment=None,
            deployment_changes=(),
        )
        return Checked(nothing, PlanResult(full=False, rejected=rejected, refresh_index=tracker.index))
    placed = {alloc.id for alloc in allocs}
    accepted = plan
    if rejected or checker.moved_ports:
        accepted = msgspec.structs.replace(
            plan,
            blocks=tuple(blocks),
            allocs=tuple(allocs),
            in_place=in_place,
            stops=tuple(stop for stop in plan.stops if not stop.replaced_by or stop.replaced_by in placed),
        )
    refresh = tracker.index if rejected else 0
    return Checked(accepted, PlanResult(full=not rejected, rejected=rejected, refresh_index=refresh))


class _Checker:
    def __init__(self, tracker: FleetTracker, plan: Plan, alloc_of: AllocOf) -> None:
        self.fleet = tracker.fleet
        self.capacity = PlanCapacity(self.fleet, plan, alloc_of)
        self.epochs = plan.node_epochs
        #: they take this plan's placements, unless their epochs have changed.
        self.home_rows = [self.fleet.row_of.get(node_id, -1) for node_id in plan.closed_homes]
        self.rejected: dict[str, str] = {}
        self.moved_ports = False
        #: the last block; no check needs the room after it.
        self.last = plan.blocks[-1] if plan.blocks else None

    def exists(self, node_id: str) -> bool:
        """Whether the node can receive an in-place update, which needs no other check."""
        row = self.fleet.row_of.get(node_id, -1)
        if row < 0 or not self.fleet.alive[row]:
            self._reject(node_id, "is gone")
            return False
        word = STATE_WORDS[self.fleet.state[row]]
        if word in _AWAY:
            self._reject(node_id, f"is {word}")
            return False
        return True

    def alloc(self, alloc: Allocation) -> Allocation | None:
        """The placement, perhaps with other ports; None when it is refused."""
        row = self.fleet.row_of.get(alloc.node_id, -1)
        epoch = self.epochs.get(alloc.node_id, 0)
        why = self._unfit(row, epoch)
        ports = why or self.capacity.place(alloc, row)
        if isinstance(ports, str):
            self._reject(alloc.node_id, ports)
            return None
        shared = alloc.allocated_resources.shared
        if ports == shared.ports:
            return alloc
        self.moved_ports = True
        resources = msgspec.structs.replace(
            alloc.allocated_resources, shared=msgspec.structs.replace(shared, ports=ports)
        )
        return msgspec.structs.replace(alloc, allocated_resources=resources)

    def block(self, block: AllocBlock) -> AllocBlock | None:
        """The rows of the block that fit, as a block; None when no row fits."""
        rows = block_rows(block, self.fleet.row_of)
        positions = block_positions(block)
        ask = amounts(usage_of(block.allocated_resources))
        wanted = np.bincount(positions, minlength=len(rows))
        allowed = self._allowed(block, rows, ask, wanted)
        keep: Mask = np.ones(block.count, dtype=np.bool_)
        if (allowed < wanted).any():
            keep = _ordinal(positions) < allowed[positions]
        values = self._ports(block, rows, positions, keep) if block.ports else None
        counts = wanted if keep.all() else np.bincount(positions[keep], minlength=len(rows))
        for i in np.flatnonzero(counts < wanted).tolist():
            self._reject(block.nodes[i], self._unfit(int(rows[i]), block.node_epochs[i]) or FULL)
        if block is not self.last:
            known = rows >= 0
            self.capacity.take_many(rows[known], ask, counts[known])
        if keep.all() and values is None:
            return block
        return _cut(block, keep, positions, values) if keep.any() else None

    def _allowed(self, block: AllocBlock, rows: Ints, ask: tuple[int, int, int, int], wanted: Ints) -> Ints:
        """How many allocations of the block each node can take."""
        fleet = self.fleet
        safe = np.maximum(rows, 0)
        epochs = np.array(block.node_epochs, dtype=np.int64)
        is_open = fleet.state[safe] == READY
        if self.home_rows:
            is_open |= np.isin(rows, self.home_rows)
        good = (rows >= 0) & fleet.alive[safe] & is_open & (fleet.epochs[safe] == epochs)
        fitting = self.capacity.fitting(safe, ask)
        allowed: Ints = np.where(good, np.minimum(wanted, fitting), 0)
        return allowed

    def _ports(self, block: AllocBlock, rows: Ints, positions: Ints, keep: Mask) -> list[Ints] | None:
        """Choose the ports of all kept rows; removes rows without free ports from `keep`. None: no port changed."""
        values = [np.frombuffer(column.values, dtype="<u2").astype(np.int64) for column in block.ports]
        moved = False
        for i in np.flatnonzero(keep).tolist():
            row = int(rows[positions[i]])
            planned = tuple(
                (column, int(numbers[i])) for column, numbers in zip(block.ports, values, strict=True)
            )
            numbers = self.capacity.settle_numbers(
                row, [(c.label, value, c.static, c.ignore_collision) for c, value in planned]
            )
            if isinstance(numbers, str):
                keep[i] = False
                self._reject(block.nodes[int(positions[i])], numbers)
                continue
            for column, number in zip(values, numbers, strict=True):
                moved |= bool(column[i] != number)
                column[i] = number
        self.moved_ports |= moved
        return values if moved else None

    def _unfit(self, row: int, epoch: int) -> str:
        """Why the node takes no new work of this plan; "" when it does."""
        fleet = self.fleet
        if row < 0 or not fleet.alive[row]:
            return "is gone"
        if fleet.state[row] != READY and row not in self.home_rows:
            return f"is {STATE_WORDS[int(fleet.state[row])]} and accepts no new allocations"
        if int(fleet.epochs[row]) != epoch:
            return f"has changed since the plan was made (epoch {epoch}, now {int(fleet.epochs[row])})"
        return ""

    def _reject(self, node_id: str, why: str) -> None:
        self.rejected.setdefault(node_id, f"node {node_id} {why}")


def _ordinal(positions: Ints) -> Ints:
    """For each row of a block, the number of earlier rows on the same node."""
    order = np.argsort(positions, kind="stable")
    grouped = positions[order]
    starts = np.flatnonzero(np.r_[True, grouped[1:] != grouped[:-1]])
    lengths = np.diff(np.r_[starts, len(grouped)])
    ordinal = np.empty(len(positions), dtype=np.int64)
    ordinal[order] = np.arange(len(positions)) - np.repeat(starts, lengths)
    return ordinal


def _cut(block: AllocBlock, keep: Mask, positions: Ints, values: list[Ints] | None) -> AllocBlock:
    """The block with the kept rows only, and with these ports. Nodes without rows are removed."""
    used, fresh = np.unique(positions[keep], return_inverse=True)
    nodes = used.tolist()
    columns: list[PortColumn] = []
    for i, column in enumerate(block.ports):
        numbers = np.frombuffer(column.values, dtype="<u2") if values is None else values[i]
        addresses = column.host_ips
        if len(addresses) > 1:
            addresses = tuple(addresses[node] for node in nodes)
        columns.append(
            msgspec.structs.replace(column, values=numbers[keep].astype("<u2").tobytes(), host_ips=addresses)
        )
    ids = np.frombuffer(block.ids, dtype=np.uint8).reshape(block.count, 16)
    return msgspec.structs.replace(
        block,
        count=int(np.count_nonzero(keep)),
        ids=ids[keep].tobytes(),
        nodes=tuple(block.nodes[i] for i in nodes),
        node_names=tuple(block.node_names[i] for i in nodes),
        node_epochs=tuple(block.node_epochs[i] for i in nodes),
        node_rows=fresh.astype("<u4").tobytes(),
        indexes=np.frombuffer(block.indexes, dtype="<u4")[keep].tobytes(),
        ports=tuple(columns),
    )
