"""Fleet: the cluster as columns, with one row per node. Pure.

Theory: everything that the scheduler filters and scores by is an array over rows, so a pass over all nodes needs only a
few vector operations. There are two usages per resource. `wanted` is the usage of allocations that shall run.
`stopping` is the usage of those that the servers have stopped, but that still run on the node. New work must fit next
to both. `own` is usage that the owner of this fleet has reserved itself, and that the values it receives do not include
yet. For a worker, these are its own plans on their way; for the server, the plans in flight. The server's tracker
assigns the row numbers, which are the same everywhere. They only decide the order of ties.

Not here: updates of the fleet (tracker.py on the server, deltas.py elsewhere); feasibility (scheduler/).
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Column, Ints, Mask, cells, grown
from daemon.fleet.deltas import READY, FleetDelta, GapError, NodeFacts
from daemon.fleet.holders import count_holders, counted
from daemon.fleet.reservations import Reservation, reservation_of
from daemon.fleet.units import Units
from daemon.model.scheduling.plan import Plan
from daemon.model.storage.volume import ReservedRoom

RESOURCES = ("cpu", "memory", "disk", "allocations")
_NO_PORTS: frozenset[int] = frozenset()
_NO_HOLDERS: dict[int, int] = {}


class Fleet:
    """Columns over nodes. `apply`, `reserve` and `settle` change them; the tracker also uses the setters below."""

    def __init__(self, length: int = 64, *, order: int = 0) -> None:
        #: seed for the order in which the owner of this fleet takes equal nodes; different for each worker.
        self.order = order
        #: (number, count): the part of the nodes that the owner prefers; count 1: no preference.
        self.share = (0, 1)
        self.epoch = 0
        self.sequence = 0
        self.index = 0
        self._clear(length)

    def _clear(self, length: int) -> None:
        self.length = length
        #: rows in use, with or without a node.
        self.rows = 0
        self.ids: list[str] = []
        self.names: list[str] = []
        self.host_ips: list[str] = []
        self.row_of: dict[str, int] = {}
        self.alive: Mask = np.zeros(length, dtype=np.bool_)
        self.state: NDArray[np.int8] = np.zeros(length, dtype=np.int8)
        self.epochs: Ints = np.zeros(length, dtype=np.int64)
        self.port_min: Ints = np.zeros(length, dtype=np.int64)
        self.port_max: Ints = np.full(length, -1, dtype=np.int64)
        self.free_dynamic: Ints = np.zeros(length, dtype=np.int64)
        self.capacity: Ints = np.zeros((4, length), dtype=np.int64)
        self.wanted: Ints = np.zeros((4, length), dtype=np.int64)
        self.stopping: Ints = np.zeros((4, length), dtype=np.int64)
        self.own: Ints = np.zeros((4, length), dtype=np.int64)
        #: the sum of the three, stored because every evaluation starts from it.
        self.total: Ints = np.zeros((4, length), dtype=np.int64)
        #: increases with every change of `total`; `usage_stamp` is the version of each row's last change.
        self.usage_version = 0
        self.usage_stamp: Ints = np.zeros(length, dtype=np.int64)
        self.datacenter, self.pool = Column(length), Column(length)
        self.node_class, self.computed_class = Column(length), Column(length)
        self.node_id, self.node_name = Column(length), Column(length)
        #: "attr.KEY", "meta.KEY", "driver.NAME", "volume.NAME", "mode.NAME", "network.NAME" -> values.
        self.columns: dict[str, Column] = {}
        #: row -> port -> number of allocations that use it; `own_ports`: the same for reservations.
        self.ports: dict[int, dict[int, int]] = {}
        self.own_ports: dict[int, dict[int, int]] = {}
        self.reserved_ports: dict[int, frozenset[int]] = {}
        self.units = Units()
        #: increases with every change except usage; data derived from the columns may be cached under it.
        self.shape_version = 0
        #: cache for data that users of the columns derive (the scheduler's masks).
        self.cache: dict[Any, Any] = {}
        self._keys: list[tuple[str, ...]] = []
        self._reservations: dict[str, Reservation] = {}

    # -- following another fleet -------------------------------------------------------------------

    def apply(self, delta: FleetDelta) -> None:
        """Update this fleet to `delta.sequence`.

        Raises: GapError when changes are missing in between; ask for a full delta then.
        """
        if delta.full:
            self._clear(max(64, delta.rows))
            self.epoch = delta.epoch
        elif delta.epoch != self.epoch or delta.since > self.sequence:
            raise GapError(
                f"fleet stands at epoch {self.epoch} sequence {self.sequence}, the delta builds on epoch"
                f" {delta.epoch} sequence {delta.since}; a full delta is needed"
            )
        if not delta.full and delta.sequence < self.sequence:
            self.settle(delta.settled)
            return
        while self.rows < delta.rows:
            self.add_row()
        for facts in delta.nodes:
            self.set_node(facts)
        for row in delta.gone:
            self.remove_node(row)
        self._write_usage(delta)
        for row, packed in delta.ports.items():
            self.set_ports(row, counted(np.frombuffer(packed, dtype="<u2").tolist()))
        for row, units in delta.units.items():
            self.units.set_held(row, units)
        self.sequence, self.index = delta.sequence, delta.index

    def _write_usage(self, delta: FleetDelta) -> None:
        """Copy usage from the delta, and drop settled reservations, so that only real differences change `total`."""
        rows = np.frombuffer(delta.usage_rows, dtype="<u4").astype(np.int64)
        usage = np.frombuffer(delta.usage, dtype="<i8").reshape(8, len(rows))
        known = [held.rows for key in delta.settled if (held := self._reservations.get(key)) is not None]
        total, at = self.total.reshape(-1), cells(rows, self.length)
        seen = cells(np.concatenate([rows, *known]), self.length)
        before = total[seen]
        for key in delta.settled:
            self._drop(key)
        self.wanted.reshape(-1)[at] = usage[:4]
        self.stopping.reshape(-1)[at] = usage[4:]
        total[at] = usage[:4] + usage[4:] + self.own.reshape(-1)[at]
        self.usage_moved(seen[0][(total[seen] != before).any(axis=0)])

    def reserve(self, plan: Plan) -> None:
        """Count the plan's placements, until `settle` is called for its evaluation."""
        self.settle((plan.eval_id,))
        self.hold(plan.eval_id, reservation_of(plan, self.row_of))

    def settle(self, eval_ids: tuple[str, ...]) -> None:
        """Drop the reservations of these evaluations: the received usage includes them now, or their plans failed."""
        for eval_id in eval_ids:
            self.unhold(eval_id)

    def hold(self, key: str, held: Reservation) -> None:
        """Add a reservation to `own`."""
        self._reservations[key] = held
        self._count_own(held, held.amounts)
        self.usage_moved(held.rows)
        for row, port in held.ports:
            was = self.port_taken(row, port)
            count_holders(self.own_ports, row, (port,), 1)
            self.note_port(row, port, was)
        for row, units in held.units:
            count_holders(self.units.own, row, units, 1)

    @contextmanager
    def without(self, rooms: Iterable[ReservedRoom]) -> Iterator[None]:
        """Within the block, the room that moves and restores have reserved counts as used."""
        known = [room for room in rooms if room.node_id in self.row_of]
        for room in known:
            row = self.row_of[room.node_id]
            column = np.array(room.amounts, dtype=np.int64)[:, None]
            ports = tuple((row, port) for port in room.ports)
            self.hold(room.operation_id, Reservation(np.array([row], dtype=np.int64), column, ports))
        try:
            yield
        finally:
            for room in known:
                self.unhold(room.operation_id)

    def _count_own(self, held: Reservation, amounts: Ints) -> None:
        at = cells(held.rows, self.length)
        for table in (self.own, self.total):
            table.reshape(-1)[at] += amounts

    def unhold(self, key: str) -> Reservation | None:
        """Remove a reservation from `own`; returns None when there is none under that key."""
        held = self._drop(key)
        if held is not None:
            self.usage_moved(held.rows)
        return held

    def _drop(self, key: str) -> Reservation | None:
        """The same as `unhold`, but without `usage_moved`."""
        held = self._reservations.pop(key, None)
        if held is None:
            return None
        self._count_own(held, -held.amounts)
        self._free_ports(held)
        for row, units in held.units:
            count_holders(self.units.own, row, units, -1)
        return held

    def _free_ports(self, held: Reservation) -> None:
        for row, port in held.ports:
            count_holders(self.own_ports, row, (port,), -1)
            self.note_port(row, port, True)

    def fulfil(self, key: str) -> Reservation | None:
        """Turn a reservation into wanted usage: the same amounts, in another column. None: no such reservation.

        The caller must record its ports as ports of allocations.
        """
        held = self._reservations.pop(key, None)
        if held is None:
            return None
        at = cells(held.rows, self.length)
        self.own.reshape(-1)[at] -= held.amounts
        self.wanted.reshape(-1)[at] += held.amounts
        self._free_ports(held)
        return held

    # -- reading -----------------------------------------------------------------------------------

    def used(self) -> Ints:
        """Wanted, stopping and reserved usage together, as a (4, length) array that the caller may change.

        Cost: an array that was given back is reused; a new array of this size would need new memory each time.
        """
        kept: Ints | None = self.cache.pop("used", None)
        if kept is None or kept.shape != self.total.shape:
            return self.total.copy()
        np.copyto(kept, self.total)
        return kept

    def give_back(self, used: Ints) -> None:
        """Return the array from `used` when it is not needed any more."""
        self.cache["used"] = used

    @property
    def ready(self) -> Mask:
        """The rows whose nodes take new work."""
        ready: Mask = self.alive & (self.state == READY)
        return ready

    def column(self, key: str) -> Column | None:
        """The column of a key such as `attr.kernel.name`; None when no node ever had that key."""
        return self.columns.get(key)

    def port_taken(self, row: int, port: int, without: int = 0) -> bool:
        """True when the node reserves the port, or more than `without` allocations use it."""
        held = self.ports.get(row, _NO_HOLDERS).get(port, 0) + self.own_ports.get(row, _NO_HOLDERS).get(
            port, 0
        )
        return held > without or port in self.reserved_ports.get(row, _NO_PORTS)

    # -- setters, for the tracker ------------------------------------------------------------------

    def add_row(self) -> int:
        """Add a row without a node."""
        row = self.rows
        if row >= self.length:
            self._grow(max(64, self.length + self.length // 4 + 1))
        self.rows += 1
        self.ids.append("")
        self.names.append("")
        self.host_ips.append("")
        self._keys.append(())
        return row

    def set_node(self, facts: NodeFacts) -> None:
        """Write all values of a node's record."""
        row = facts.row
        self.ids[row], self.names[row], self.host_ips[row] = facts.id, facts.name, facts.host_ip
        self.row_of[facts.id] = row
        self.alive[row] = True
        self.state[row] = facts.state
        self.epochs[row] = facts.epoch
        self.capacity[:, row] = facts.capacity
        self.port_min[row], self.port_max[row] = facts.port_min, facts.port_max
        self.datacenter.set(row, facts.datacenter)
        self.pool.set(row, facts.pool)
        self.node_class.set(row, facts.node_class)
        self.computed_class.set(row, facts.computed_class)
        self.node_id.set(row, facts.id)
        self.node_name.set(row, facts.name)
        values: dict[str, str] = {f"attr.{key}": value for key, value in facts.attributes.items()}
        values.update((f"meta.{key}", value) for key, value in facts.meta.items())
        values.update((f"driver.{key}", str(value)) for key, value in facts.drivers.items())
        values.update((f"volume.{key}", str(value)) for key, value in facts.volumes.items())
        values.update((f"mode.{mode}", "1") for mode in facts.modes)
        values.update((f"network.{key}", address) for key, address in facts.networks.items())
        self._set_values(row, values)
        if facts.reserved_ports:
            self.reserved_ports[row] = frozenset(facts.reserved_ports)
        else:
            self.reserved_ports.pop(row, None)
        self.count_free_ports(row)
        self.units.set_node(row, facts.cores, facts.core_mhz, facts.devices)
        self.shape_version += 1

    def remove_node(self, row: int) -> None:
        """Remove a node that has left the state. Its row stays, because allocations may still refer to it."""
        self.alive[row] = False
        self._set_values(row, {})
        self.units.forget(row)
        self.computed_class.set(row, None)
        self.shape_version += 1

    def usage_moved(self, rows: Ints | int) -> None:
        """Note that `total` has changed in these rows; every writer of `total` must call this."""
        self.usage_version += 1
        self.usage_stamp[rows] = self.usage_version

    def set_ports(self, row: int, ports: dict[int, int]) -> None:
        """Write the ports that allocations use, with the number of holders of each."""
        if ports:
            self.ports[row] = ports
        else:
            self.ports.pop(row, None)
        self.count_free_ports(row)

    def note_port(self, row: int, port: int, was_taken: bool) -> None:
        """Update `free_dynamic` after one port may have been taken or freed."""
        taken = self.port_taken(row, port)
        if taken != was_taken and self.port_min[row] <= port <= self.port_max[row]:
            self.free_dynamic[row] += 1 if was_taken else -1

    def count_free_ports(self, row: int) -> None:
        """Compute `free_dynamic` of a row again."""
        low, high = int(self.port_min[row]), int(self.port_max[row])
        taken = {
            port
            for held in (self.ports.get(row), self.own_ports.get(row), self.reserved_ports.get(row))
            if held
            for port in held
            if low <= port <= high
        }
        self.free_dynamic[row] = high - low + 1 - len(taken)

    def _set_values(self, row: int, values: dict[str, str]) -> None:
        for key in self._keys[row]:
            if key not in values:
                self.columns[key].set(row, None)
        for key, value in values.items():
            column = self.columns.get(key)
            if column is None:
                column = self.columns[key] = Column(self.length)
            column.set(row, value)
        self._keys[row] = tuple(values)

    def _grow(self, length: int) -> None:
        for name in ("alive", "state", "epochs", "port_min", "free_dynamic", "usage_stamp"):
            setattr(self, name, grown(getattr(self, name), length, 0))
        self.port_max = grown(self.port_max, length, -1)
        for name in ("capacity", "wanted", "stopping", "own", "total"):
            setattr(self, name, grown(getattr(self, name), length, 0))
        for column in (self.datacenter, self.pool, self.node_class, self.computed_class):
            column.grow(length)
        for column in (self.node_id, self.node_name, *self.columns.values()):
            column.grow(length)
        self.length = length
        self.shape_version += 1
