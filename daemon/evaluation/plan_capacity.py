"""PlanCapacity: the free capacity for one plan on the tentative fleet, while its placements are accepted. Pure.

Theory: what the plan takes and frees is stored in separate columns, and the fleet does not change. The capacity of a
stopped allocation is free for this plan only. If the allocation is stopped for a replacement, its capacity is free for
that replacement only, because the stop is refused together with the replacement.
"""

from collections.abc import Callable, Sequence

import msgspec
import numpy as np

from daemon.fleet.columns import Ints
from daemon.fleet.deltas import amounts
from daemon.fleet.fleet import Fleet
from daemon.fleet.holders import count_holders, ports_of
from daemon.fleet.units import UnitBook, units_of
from daemon.model.alloc import Allocation
from daemon.model.enums import DesiredStatus
from daemon.model.resources import AllocatedPort, usage_of
from daemon.model.scheduling.plan import Plan

_MANY = 1 << 40
_NONE: dict[int, int] = {}
FULL = "has no room for it any more"
_Held = tuple[int, tuple[int, int, int, int], tuple[int, ...], tuple[str, ...]]
AllocOf = Callable[[str], Allocation | None]


class PlanCapacity:
    """The free capacity for one plan."""

    def __init__(self, fleet: Fleet, plan: Plan, alloc_of: AllocOf) -> None:
        self.fleet = fleet
        #: amounts per row that this plan takes (positive) or frees (negative); None: no changes yet.
        self._delta: Ints | None = None
        #: row -> port -> number of its holders that the plan stops.
        self._freed_ports: dict[int, dict[int, int]] = {}
        self._taken_ports: dict[int, set[int]] = {}
        self._units = UnitBook(fleet.units)
        #: replacement -> the allocation that it replaces: (row, usage, ports, units).
        self._replaced: dict[str, _Held] = {}
        #: placement -> allocations that are preempted for it, on its node.
        self._preempted: dict[str, list[_Held]] = {}
        for stop in plan.stops:
            alloc = alloc_of(stop.alloc_id)
            if alloc is None or alloc.client_terminal:
                continue
            row = self.fleet.row_of.get(alloc.node_id, -1)
            if row < 0:
                continue
            held = row, amounts(usage_of(alloc.allocated_resources)), ports_of(alloc), units_of(alloc)
            if stop.desired_status == DesiredStatus.EVICT:
                self._preempted.setdefault(stop.replaced_by, []).append(held)
            elif stop.replaced_by:
                self._replaced[stop.replaced_by] = held
            else:
                self.take(row, held[1], -1)
                count_holders(self._freed_ports, row, held[2], 1)
                self._units.free(row, held[3])

    def place(self, alloc: Allocation, row: int) -> tuple[AllocatedPort, ...] | str:
        """Take capacity and ports for one allocation. Returns its ports, some perhaps changed, or the reason for a
        refusal.

        The capacity of the allocation that it replaces is free only for it, and only during this check. The capacity of
        preempted allocations is free for it. If it is accepted, the rest of that capacity is free for all later
        placements too, because the placement and its preemptions are committed together or not at all.
        """
        preempted = [held for held in self._preempted.get(alloc.id, ()) if held[0] == row]
        for _, usage, ports, units in preempted:
            self.take(row, usage, -1)
            self._units.free(row, units)
            count_holders(self._freed_ports, row, ports, 1)
        settled = self._place(alloc, row)
        if isinstance(settled, str) and preempted:
            for _, usage, ports, units in preempted:
                self.take(row, usage, 1)
                self._units.take(row, units)
                count_holders(self._freed_ports, row, ports, -1)
        return settled

    def _place(self, alloc: Allocation, row: int) -> tuple[AllocatedPort, ...] | str:
        usage = amounts(usage_of(alloc.allocated_resources))
        units = units_of(alloc)
        replaced_row, before, kept, kept_units = self._replaced.get(alloc.id, (-1, (0, 0, 0, 0), (), ()))
        if replaced_row == row:
            self.take(row, before, -1)
            count_holders(self._freed_ports, row, kept, 1)
            self._units.free(row, kept_units)
        ports: tuple[AllocatedPort, ...] | str = FULL
        if taken := [unit for unit in units if self._units.taken(row, unit)]:
            ports = f"has {taken[0]} in use by now"
        elif self.fits(row, usage):
            ports = self.settle_ports(row, alloc.allocated_resources.shared.ports)
        if replaced_row == row:
            self._units.take(row, kept_units)
            count_holders(self._freed_ports, row, kept, -1)
        if not isinstance(ports, str):
            self.take(row, usage, 1)
            self._units.take(row, units)
            if replaced_row == row:
                # only one of the two ever runs, never both.
                rest = [max(0, old - new) for old, new in zip(before, usage, strict=True)]
                self.take(row, (rest[0], rest[1], rest[2], rest[3]), 1)
        elif replaced_row == row:
            self.take(row, before, 1)
        return ports

    def take(self, row: int, usage: tuple[int, int, int, int], count: int) -> None:
        """Count placements (or, with a negative count, stops) on a row."""
        self._moved[:, row] += np.array(usage, dtype=np.int64) * count

    def take_many(self, rows: Ints, usage: tuple[int, int, int, int], counts: Ints) -> None:
        """Like `take`, for several distinct rows."""
        self._moved[:, rows] += np.array(usage, dtype=np.int64)[:, None] * counts

    def _free(self, rows: Ints) -> Ints:
        fleet = self.fleet
        free: Ints = fleet.capacity.take(rows, axis=1)
        free -= fleet.total.take(rows, axis=1)
        if self._delta is not None:
            free -= self._delta.take(rows, axis=1)
        return free

    @property
    def _moved(self) -> Ints:
        if self._delta is None:
            self._delta = np.zeros((4, self.fleet.length), dtype=np.int64)
        return self._delta

    def fitting(self, rows: Ints, usage: tuple[int, int, int, int]) -> Ints:
        """The number of placements with that usage that fit on each row."""
        free = self._free(rows)
        most: Ints = np.full(len(rows), _MANY, dtype=np.int64)
        for i, amount in enumerate(usage):
            most = np.minimum(most, free[i] // amount if amount > 0 else np.where(free[i] >= 0, _MANY, 0))
        return np.maximum(most, 0)

    def fits(self, row: int, usage: tuple[int, int, int, int]) -> bool:
        """True when one more placement fits."""
        return bool(self.fitting(np.array([row], dtype=np.int64), usage)[0] >= 1)

    def settle_ports(self, row: int, ports: tuple[AllocatedPort, ...]) -> tuple[AllocatedPort, ...] | str:
        """The ports, with taken dynamic ones replaced, or the reason for a refusal."""
        if not ports:
            return ports
        numbers = self.settle_numbers(
            row, [(port.label, port.value, port.static, port.ignore_collision) for port in ports]
        )
        if isinstance(numbers, str):
            return numbers
        return tuple(
            port
            if port.value == number
            else msgspec.structs.replace(port, value=number, to=number if port.to == port.value else port.to)
            for port, number in zip(ports, numbers, strict=True)
        )

    def settle_numbers(self, row: int, asked: Sequence[tuple[str, int, bool, bool]]) -> list[int] | str:
        """Port numbers for (label, planned, static, may collide); a dynamic port that is taken gets another number."""
        mine: set[int] = set()
        numbers: list[int] = []
        for label, planned, static, shared in asked:
            number = planned
            if not shared and (planned in mine or self._port_taken(row, planned)):
                if static:
                    return f"has port {planned} ({label}) in use by now"
                found = self._next_free_port(
                    row, planned, mine | {value for _, value, fixed, _ in asked if fixed}
                )
                if found is None:
                    return "has no dynamic port left"
                number = found
            mine.add(number)
            numbers.append(number)
        self._taken_ports.setdefault(row, set()).update(mine)
        return numbers

    def _port_taken(self, row: int, port: int) -> bool:
        if port in self._taken_ports.get(row, ()):
            return True
        return self.fleet.port_taken(row, port, without=self._freed_ports.get(row, _NONE).get(port, 0))

    def _next_free_port(self, row: int, planned: int, mine: set[int]) -> int | None:
        """The next free dynamic port after the planned one; the search wraps around at the end of the node's range."""
        low, high = int(self.fleet.port_min[row]), int(self.fleet.port_max[row])
        span = high - low + 1
        start = (planned - low + 1) % span if span > 0 else 0
        for i in range(max(0, span)):
            port = low + (start + i) % span
            if port not in mine and not self._port_taken(row, port):
                return port
        return None
