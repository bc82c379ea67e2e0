"""Working: the fleet as it will be after the plan made so far. Pure.

Theory: only the plan's own stops make room for its placements: resources, ports, and places in the job's counts per
node. Every other allocation counts as long as it runs. If a replacement is rejected, the stop that is tied to it is
dropped, too. So the room of that stop is for this replacement only (`close_pair`).
"""

from collections import Counter
from collections.abc import Iterable

import numpy as np

from daemon.fleet.columns import Ints, cells
from daemon.fleet.deltas import amounts
from daemon.fleet.fleet import Fleet
from daemon.fleet.holders import count_holders, ports_of
from daemon.fleet.units import UnitBook, units_of
from daemon.model.alloc import Allocation
from daemon.model.resources import usage_of
from daemon.model.scheduling.budget import Budget

_NONE: dict[int, int] = {}


class Working:
    """The usage columns, with every stop and placement of the plan. They are copied before the first change."""

    def __init__(self, fleet: Fleet, allocs: Iterable[Allocation], budget: Budget | None = None) -> None:
        self.fleet = fleet
        #: what the plan may still place within the namespace's quota; None: there is no limit.
        self.budget = budget
        #: the allocations that the plan stops in any case.
        self.ended: set[str] = set()
        #: the row of a job with `colocate`, once it has been chosen; -1: no node suits it.
        self.colocated: int | None = None
        self._used: Ints | None = None
        self._free_dynamic: Ints | None = None
        #: placed in bulk, but not yet in the columns: rows, counts, group, usage of one.
        self._bulks: list[tuple[Ints, Ints, str, tuple[int, int, int, int]]] = []
        #: per group, allocations on each row: running, wanted, and wanted ones whose replacement is placed elsewhere,
        #: which stop if the whole plan is committed.
        self._present: dict[str, Ints] = {}
        self._live: dict[str, Ints] = {}
        self.leaving: dict[str, Ints] = {}
        #: groups that have allocations. The tables above do not tell, because reading creates a column, too.
        self._groups: set[str] = set()
        #: rows that the plan has changed.
        self.touched: set[int] = set()
        self._taken: dict[int, set[int]] = {}
        #: row -> port -> how many of its holders the plan ends.
        self._freed: dict[int, dict[int, int]] = {}
        self.units = UnitBook(fleet.units)
        for alloc in allocs:
            self._count(alloc, 1)

    def close(self) -> None:
        """Return the columns when the plan is complete. They must not be used after this."""
        if self._used is not None:
            self.fleet.give_back(self._used)

    @property
    def used(self) -> Ints:
        """What is in use on each row. Callers must not change it."""
        if self._bulks:
            self._settle()
        return self.fleet.total if self._used is None else self._used

    @property
    def present(self) -> dict[str, Ints]:
        """Group -> allocations on each row that the node may still run."""
        if self._bulks:
            self._settle()
        return self._present

    @property
    def live(self) -> dict[str, Ints]:
        """Group -> the wanted ones of these."""
        if self._bulks:
            self._settle()
        return self._live

    def untouched(self, group: str) -> bool:
        """True while the fleet's columns are exact: the plan has changed nothing, and the group has no allocations."""
        return not self.touched and group not in self._groups

    @property
    def free_dynamic(self) -> Ints:
        """Free dynamic ports of each row. Callers must not change it."""
        return self.fleet.free_dynamic if self._free_dynamic is None else self._free_dynamic

    def _own(self) -> Ints:
        """The plan's own copy of what is in use, which may be changed."""
        if self._used is None:
            self._used = self.fleet.used()
        if self._bulks:
            self._settle()
        return self._used

    def _settle(self) -> None:
        """Write what was placed in bulk into the columns."""
        bulks, self._bulks = self._bulks, []
        used = self._own()
        for rows, counts, group, usage in bulks:
            at = cells(rows, self.fleet.length)
            used.reshape(-1)[at] += np.array(usage, dtype=np.int64)[:, None] * counts
            self.counts(self._present, group)[rows] += counts
            self.counts(self._live, group)[rows] += counts

    def counts(self, table: dict[str, Ints], group: str) -> Ints:
        """Count column of a group, made on demand."""
        column = table.get(group)
        if column is None:
            column = table[group] = np.zeros(self.fleet.length, dtype=np.int64)
        return column

    def job_total(self, table: dict[str, Ints]) -> Ints:
        """Counts over all groups."""
        total: Ints = np.zeros(self.fleet.length, dtype=np.int64)
        for column in table.values():
            total += column
        return total

    def planned(self, group: str) -> Ints:
        """Allocations of a group on each row once the plan is carried out."""
        live, leaving = self.counts(self.live, group), self.leaving.get(group)
        return live if leaving is None else live - leaving

    def row(self, node_id: str) -> int:
        """Row of a node, -1 when the fleet has none."""
        return self.fleet.row_of.get(node_id, -1)

    def _count(self, alloc: Allocation, sign: int) -> int:
        row = self.row(alloc.node_id)
        if row < 0 or alloc.client_terminal:
            return -1
        self._groups.add(alloc.task_group)
        self.counts(self.present, alloc.task_group)[row] += sign
        if not alloc.server_terminal:
            self.counts(self.live, alloc.task_group)[row] += sign
        return row

    def staying(self, row: int) -> Ints:
        """What the row will hold after all stopping work has ended. Decides whether present allocations can stay."""
        held: Ints = self.used[:, row] - self.fleet.stopping[:, row]
        return held

    def stop(self, alloc: Allocation) -> int:
        """The plan stops the allocation: its resources become free. Returns the row that changed, or -1."""
        row = self._count(alloc, -1)
        if row >= 0:
            self.touched.add(row)
            self._own()[:, row] -= amounts(usage_of(alloc.allocated_resources))
            self.units.free(row, units_of(alloc))
            self._free_ports(row, ports_of(alloc), 1)
        return row

    def end(self, alloc: Allocation, *, is_lost: bool) -> None:
        """The plan stops the allocation whatever else happens. If it is lost, it also leaves the quota."""
        self.stop(alloc)
        self.ended.add(alloc.id)
        if self.budget is not None:
            self.budget.stop(alloc, is_lost=is_lost)

    def unstop(self, alloc: Allocation) -> int:
        """Take a stop back."""
        row = self._count(alloc, 1)
        if row >= 0:
            self.touched.add(row)
            self._own()[:, row] += amounts(usage_of(alloc.allocated_resources))
            self.units.take(row, units_of(alloc))
            self._free_ports(row, ports_of(alloc), -1)
        return row

    def free(
        self,
        row: int,
        usage: tuple[int, int, int, int],
        ports: Iterable[int],
        units: Iterable[str] = (),
    ) -> None:
        """The plan ends an allocation of another job on the row: its resources become free for the plan."""
        self.touched.add(row)
        self._own()[:, row] -= usage
        self.units.free(row, units)
        self._free_ports(row, ports, 1)

    def unfree(
        self, row: int, usage: tuple[int, int, int, int], ports: Iterable[int], units: Iterable[str]
    ) -> None:
        """Take `free` back."""
        self._own()[:, row] += usage
        self.units.take(row, units)
        self._free_ports(row, ports, -1)

    def close_pair(self, previous: Allocation, row: int, usage: tuple[int, int, int, int]) -> int:
        """The tied replacement of `previous` is placed on `row`: reserve what either of the two may need.

        One of the two will run, never both. Returns the row of `previous`, which changed, or -1.
        """
        home = self.row(previous.node_id)
        if home < 0 or previous.client_terminal:
            return -1
        if home != row:
            if not previous.server_terminal:
                self.counts(self.leaving, previous.task_group)[home] += 1
            return self.unstop(previous)
        before = amounts(usage_of(previous.allocated_resources))
        self._own()[:, row] += [max(0, old - new) for old, new in zip(before, usage, strict=True)]
        self.units.take(row, units_of(previous))
        self._free_ports(row, ports_of(previous), -1)
        return row

    def _free_ports(self, row: int, ports: Iterable[int], sign: int) -> None:
        """The plan ends one holder of each port, or (`sign` -1) takes that back."""
        for port in ports:
            was = self.port_taken(row, port)
            count_holders(self._freed, row, (port,), sign)
            self._note_port(row, port, was)

    def place(
        self,
        row: int,
        group: str,
        usage: tuple[int, int, int, int],
        ports: Iterable[int],
        units: Iterable[str] = (),
    ) -> None:
        """The plan places one allocation there."""
        self.touched.add(row)
        self._own()[:, row] += usage
        self.units.take(row, units)
        self.counts(self.present, group)[row] += 1
        self.counts(self.live, group)[row] += 1
        self.take_ports(row, ports)

    def take_ports(self, row: int, ports: Iterable[int]) -> None:
        """The plan gives these ports of the row to an allocation."""
        for port in ports:
            was = self.port_taken(row, port)
            self._taken.setdefault(row, set()).add(port)
            self._note_port(row, port, was)

    def place_many(self, rows: Ints, counts: Ints, group: str, usage: tuple[int, int, int, int]) -> None:
        """The plan places `counts` allocations on these distinct rows. Their ports need `take_ports`."""
        self.touched.update(rows.tolist())
        self._bulks.append((rows, counts, group, usage))

    def port_taken(self, row: int, port: int) -> bool:
        """True when the plan cannot use the port."""
        if port in self._taken.get(row, ()):
            return True
        freed = self._freed.get(row, _NONE).get(port, 0)
        return self.fleet.port_taken(row, port, without=freed)

    def freed_by(self, row: int, ports: Iterable[int]) -> set[int]:
        """Which of these ports become free when one holder ends for each time that a port is named."""
        gone, freed = Counter(ports), self._freed.get(row, _NONE)
        return {
            port
            for port, many in gone.items()
            if port not in self._taken.get(row, ())
            and not self.fleet.port_taken(row, port, without=freed.get(port, 0) + many)
        }

    def rows_with_port(self, port: int) -> list[int]:
        """Rows on which the port is taken."""
        fleet = self.fleet
        rows = {row for table in (fleet.ports, fleet.own_ports, fleet.reserved_ports) for row in table}
        rows.update(self._taken)
        return [row for row in sorted(rows) if self.port_taken(row, port)]

    def _note_port(self, row: int, port: int, was_taken: bool) -> None:
        taken = self.port_taken(row, port)
        if taken != was_taken and self.fleet.port_min[row] <= port <= self.fleet.port_max[row]:
            if self._free_dynamic is None:
                self._free_dynamic = self.fleet.free_dynamic.copy()
            self._free_dynamic[row] += 1 if was_taken else -1
