"""FleetTracker: the server's fleet, updated from the state's changes; it produces all deltas. Pure.

Theory: `fleet.wanted` and `fleet.stopping` are committed usage, and `fleet.own` is the usage of plans in flight. So
`fleet.used()` is the tentative fleet against which plans are checked. Each change stamps its rows with a growing
sequence number. `delta_since` reads the stamps, so a worker that missed many changes gets each row only once. Deltas
carry tentative values: a worker sees the plans of other workers before they are committed.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

import numpy as np

from daemon.fleet.columns import Ints, cells, grown, true_rows
from daemon.fleet.deltas import FleetDelta, NodeFacts, amounts, facts_of
from daemon.fleet.fleet import Fleet
from daemon.fleet.holders import count_holders, listed, ports_of
from daemon.fleet.reservations import Reservation, block_ports, block_positions, block_rows, reservation_of
from daemon.fleet.units import units_of
from daemon.model.alloc import Allocation, AllocBlock
from daemon.model.node import Node
from daemon.model.resources import usage_of
from daemon.model.scheduling.plan import Plan


class ChangesLike(Protocol):
    """The part of the state's Changes that the tracker reads."""

    @property
    def index(self) -> int:
        """Index of the log entry."""

    @property
    def nodes(self) -> Sequence[tuple[Node | None, Node | None]]:
        """(before, after) of changed nodes."""

    @property
    def allocs(self) -> Sequence[tuple[Allocation | None, Allocation | None]]:
        """(before, after) of allocations that changed individually."""

    @property
    def blocks(self) -> Sequence[AllocBlock]:
        """Newly placed blocks."""


class FleetTracker:
    """Owns the committed fleet, and the usage of plans in flight."""

    def __init__(self, epoch: int = 1) -> None:
        self.epoch = epoch
        self._restart()

    def _restart(self) -> None:
        self.fleet = Fleet()
        self.fleet.epoch = self.epoch
        self.sequence = 1
        self._facts: dict[int, NodeFacts] = {}
        self._node_stamp: Ints = np.zeros(self.fleet.length, dtype=np.int64)
        self._usage_stamp: Ints = np.zeros(self.fleet.length, dtype=np.int64)
        #: row -> sequence number of its last change, in the order of the changes.
        self._port_stamp: dict[int, int] = {}
        self._unit_stamp: dict[int, int] = {}
        self._tickets = 0

    @property
    def index(self) -> int:
        """Index of the log at which the committed usage was read."""
        return self.fleet.index

    # -- following the state -----------------------------------------------------------------------

    def observe(self, changes: ChangesLike, ticket: str = "") -> None:
        """Apply one batch of changes. On a reset, the caller must call `rebuild` instead.

        `ticket` names a reservation that matches exactly the blocks of this batch. Workers already know its usage, so
        it is not sent to them again.
        """
        self.sequence += 1
        self.fleet.index = changes.index
        for before, after in changes.nodes:
            self._observe_node(before, after)
        held = self.fleet.fulfil(ticket) if ticket else None
        if held is None:
            for block in changes.blocks:
                self._add_block(block)
        else:
            for row, port in held.ports:
                if port:
                    self._hold_port(row, port)
        for old, new in changes.allocs:
            if old is not None and new is not None and _counts_alike(old, new):
                continue
            if old is not None:
                self._count(old, -1)
            if new is not None:
                self._count(new, 1)

    def rebuild(
        self,
        index: int,
        nodes: Iterable[Node],
        allocs: Iterable[Allocation],
        blocks: Iterable[AllocBlock] = (),
    ) -> None:
        """Start again from a complete state. `blocks` are those without any row that has changed individually.

        Plans in flight are dropped: a new leader, or a snapshot, makes them invalid.
        """
        self.epoch += 1
        self._restart()
        self.fleet.index = index
        for node in nodes:
            self._observe_node(None, node)
        for block in blocks:
            self._add_block(block)
        for alloc in allocs:
            self._count(alloc, 1)

    def _observe_node(self, before: Node | None, after: Node | None) -> None:
        if after is None:
            if before is not None and before.id in self.fleet.row_of:
                row = self.fleet.row_of[before.id]
                self._facts.pop(row, None)
                self.fleet.remove_node(row)
                self._node_stamp[row] = self.sequence
            return
        row = self._row(after.id)
        facts = facts_of(after, row)
        if self._facts.get(row) != facts:
            self._facts[row] = facts
            self.fleet.set_node(facts)
            self._node_stamp[row] = self.sequence

    def _row(self, node_id: str) -> int:
        row = self.fleet.row_of.get(node_id)
        if row is None:
            row = self.fleet.add_row()
            self.fleet.ids[row] = node_id
            self.fleet.row_of[node_id] = row
            if self.fleet.length > len(self._node_stamp):
                self._node_stamp = grown(self._node_stamp, self.fleet.length, 0)
                self._usage_stamp = grown(self._usage_stamp, self.fleet.length, 0)
        return row

    def _add_block(self, block: AllocBlock) -> None:
        rows = block_rows(block, self.fleet.row_of)
        if (rows < 0).any():
            rows = np.array([self._row(node) for node in block.nodes], dtype=np.int64)
        positions = block_positions(block)
        counts = np.bincount(positions, minlength=len(rows))
        usage = np.array(amounts(usage_of(block.allocated_resources)), dtype=np.int64)
        added = usage[:, None] * counts[None, :]
        at = cells(rows, self.fleet.length)
        self.fleet.wanted.reshape(-1)[at] += added
        self.fleet.total.reshape(-1)[at] += added
        self.fleet.usage_moved(rows)
        self._usage_stamp[rows] = self.sequence
        for values in block_ports(block):
            for row, port in zip(rows[positions].tolist(), values.tolist(), strict=True):
                if port:
                    self._take_port(row, port)

    def _count(self, alloc: Allocation, sign: int) -> None:
        if alloc.client_terminal:
            return
        row = self._row(alloc.node_id)
        column = self.fleet.stopping if alloc.server_terminal else self.fleet.wanted
        usage = amounts(usage_of(alloc.allocated_resources))
        for i in range(4):
            column[i, row] += sign * usage[i]
            self.fleet.total[i, row] += sign * usage[i]
        self.fleet.usage_moved(row)
        self._usage_stamp[row] = self.sequence
        if units := units_of(alloc):
            count_holders(self.fleet.units.held, row, units, sign)
            self._note(self._unit_stamp, row)
        for port in ports_of(alloc):
            if sign > 0:
                self._take_port(row, port)
            else:
                self._free_port(row, port)

    def _take_port(self, row: int, port: int) -> None:
        self._hold_port(row, port)
        self._note(self._port_stamp, row)

    def _hold_port(self, row: int, port: int) -> None:
        """Record a port as used by an allocation, without a stamp, because workers know it already."""
        was = self.fleet.port_taken(row, port)
        held = self.fleet.ports.setdefault(row, {})
        held[port] = held.get(port, 0) + 1
        self.fleet.note_port(row, port, was)

    def _free_port(self, row: int, port: int) -> None:
        count_holders(self.fleet.ports, row, (port,), -1)
        self.fleet.note_port(row, port, True)
        self._note(self._port_stamp, row)

    # -- plans in flight ---------------------------------------------------------------------------

    def reserve(self, plan: Plan) -> str:
        """Count an accepted plan as in flight. Returns the ticket for `release`."""
        return self.hold(reservation_of(plan, self.fleet.row_of))

    def hold(self, held: Reservation) -> str:
        """Like `reserve`, for a reservation that is already computed."""
        self._tickets += 1
        ticket = f"{self.epoch}-{self._tickets}"
        self.fleet.hold(ticket, held)
        self.sequence += 1
        self._stamp(held)
        return ticket

    def release(self, ticket: str) -> None:
        """End the reservation of a plan that was committed or has failed. Ignores tickets from before a rebuild."""
        held = self.fleet.unhold(ticket)
        if held is not None:
            self.sequence += 1
            self._stamp(held)

    def touch(self, node_ids: Iterable[str]) -> None:
        """Send these rows again with the next delta, because a worker has reserved room there that was refused."""
        self.sequence += 1
        for node_id in node_ids:
            row = self.fleet.row_of.get(node_id)
            if row is not None:
                self._usage_stamp[row] = self.sequence
                self._note(self._port_stamp, row)
                self._note(self._unit_stamp, row)

    def _stamp(self, held: Reservation) -> None:
        self._usage_stamp[held.rows] = self.sequence
        for row in held.port_rows:
            self._note(self._port_stamp, row)
        for row, _ in held.units:
            self._note(self._unit_stamp, row)

    def _note(self, stamps: dict[int, int], row: int) -> None:
        stamps.pop(row, None)
        stamps[row] = self.sequence

    # -- deltas ------------------------------------------------------------------------------------

    def delta_since(
        self, sequence: int, epoch: int | None = None, settled: tuple[str, ...] = ()
    ) -> FleetDelta:
        """The changes after `sequence`; everything when the receiver follows another epoch, or no fleet yet (0)."""
        fleet = self.fleet
        full = sequence <= 0 or (epoch is not None and epoch != self.epoch)
        since = 0 if full else sequence
        if full:
            nodes = tuple(self._facts.values())
            gone: tuple[int, ...] = ()
            rows = np.arange(fleet.rows, dtype=np.int64)
        else:
            changed = true_rows(self._node_stamp > since).tolist()
            nodes = tuple(self._facts[row] for row in changed if row in self._facts)
            gone = tuple(row for row in changed if row not in self._facts)
            rows = true_rows(self._usage_stamp > since)
        wanted = fleet.wanted.take(rows, axis=1) + fleet.own.take(rows, axis=1)
        usage = np.concatenate((wanted, fleet.stopping.take(rows, axis=1))).astype("<i8", copy=False)
        return FleetDelta(
            epoch=self.epoch,
            since=since,
            sequence=self.sequence,
            full=full,
            index=fleet.index,
            rows=fleet.rows,
            nodes=nodes,
            gone=gone,
            usage_rows=rows.astype("<u4").tobytes(),
            usage=usage.tobytes(),
            ports={row: self._packed_ports(row) for row in _noted_since(self._port_stamp, since)},
            units={row: fleet.units.all_held(row) for row in _noted_since(self._unit_stamp, since)},
            settled=settled,
        )

    def _packed_ports(self, row: int) -> bytes:
        return np.array(
            listed(self.fleet.ports.get(row), self.fleet.own_ports.get(row)), dtype="<u2"
        ).tobytes()


def _noted_since(stamps: dict[int, int], sequence: int) -> Iterator[int]:
    """Rows noted after `sequence`, newest first; it stops at the first older row, so most rows are never read."""
    for row, stamp in reversed(stamps.items()):
        if stamp <= sequence:
            return
        yield row


def _counts_alike(old: Allocation, new: Allocation) -> bool:
    """True when the usage has not changed. That is the usual case: a node reports on tasks that continue to run."""
    return (
        old.client_terminal == new.client_terminal
        and old.server_terminal == new.server_terminal
        and old.allocated_resources == new.allocated_resources
    )
