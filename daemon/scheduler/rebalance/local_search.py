"""Finds the moves of a rebalance. Pure.

Theory: a local search on the fleet's columns. A node's load is the larger of its reserved shares of CPU and memory.
Each move strictly improves its goal and worsens no earlier one, in the order constraints, spreads, load. So the search
ends, in a state from which a second search finds no move. Looking for a node costs a few vector operations. Most
allocations need none, because a search for an equal one has shown that no node is good enough. Moves can make that
knowledge stale, so the passes are repeated until one moves nothing.
"""

import heapq
import math
from collections import Counter
from collections.abc import Collection, Hashable
from functools import lru_cache
from operator import attrgetter
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from daemon.fleet.columns import Ints, Mask, true_rows
from daemon.fleet.tracker import FleetTracker
from daemon.health.availability import absent_nodes
from daemon.model.scheduling.rebalance import EVEN, PACK, REPAIR, Load, NodeLoad, PlannedMove, RebalancePlan
from daemon.scheduler.rank.spread import SpreadBlock
from daemon.scheduler.rebalance.groups import EPSILON, Group, Tally
from daemon.scheduler.rebalance.movable import SYSTEM, live_by_group, movable
from daemon.scheduler.working import Working
from daemon.state.state import State

#: a smaller difference of load is minor. Automatic rebalancing ignores it.
TOLERANCE = 0.1
#: bounds the time of one plan.
SEARCHES_MAX = 200_000


class Step(NamedTuple):
    alloc_id: str
    source: int
    target: int
    reason: str


class LocalSearch:
    """The cluster as it will be after the moves so far."""

    def __init__(self, state: State, goals: Collection[str], max_moves: int, *, is_automatic: bool) -> None:
        tracker = FleetTracker()
        blocks, allocs = state.alloc_holdings()
        tracker.rebuild(state.index, state.nodes(), allocs, blocks)
        self.state, self.max_moves, self.packs = state, max_moves, PACK in goals
        self.goals, self.is_automatic = goals, is_automatic
        fleet = self.fleet = tracker.fleet
        self.working = Working(fleet, ())
        self.rows: list[int] = true_rows(fleet.ready).tolist()
        #: in the order of `Group.ask`.
        self.free: Ints = np.vstack((fleet.capacity - fleet.wanted, fleet.free_dynamic))
        scale = self.scale = 1.0 / np.maximum(fleet.capacity[:2], 1)
        self.load = (fleet.wanted[:2] * self.scale).max(axis=0)
        self.sizes = lru_cache(256)(lambda cpu, memory: np.maximum(cpu * scale[0], memory * scale[1]))
        self.port_free: dict[int, Mask] = {}
        #: row -> id -> group, of the allocations that may move.
        self.on: dict[int, dict[str, Group]] = {row: {} for row in self.rows}
        #: for each row, the allocations that are not of system jobs.
        self.work: Ints = fleet.wanted[3].copy()
        #: id -> (original row, new row, reason, group).
        self.moves: dict[str, tuple[int, int, str, Group]] = {}
        #: `Group.key` -> the lowest load that a node would have with such an allocation; infinite: none has room.
        self.least: dict[Hashable, float] = {}
        self.staying: Counter[str] = Counter()
        self.steps: list[Step] = []
        self.searches = self.unrepaired = 0
        self.is_partial = False

    def read(self, now_ns: int) -> None:
        """Find the allocations that may move."""
        row_of = self.fleet.row_of
        absent = absent_nodes(self.state)
        for job in sorted(self.state.jobs(), key=lambda job: job.key):
            live = live_by_group(self.state, job)
            rows = {name: [row_of[each.node_id] for each in allocs] for name, allocs in live.items()}
            shared: dict[str, Tally] = {}
            for name, allocs in live.items():
                found = movable(
                    self.state, job, allocs, now_ns, is_automatic=self.is_automatic, absent=absent
                )
                self.staying[found.reason] += len(allocs) - len(found.allocs)
                if found.reason == SYSTEM:
                    np.subtract.at(self.work, rows[name], 1)
                if found.allocs and (spec := job.group(name)) is not None:
                    group = Group(job, spec, self.working, rows, shared)
                    for alloc in found.allocs:
                        if (here := self.on.get(row_of[alloc.node_id])) is not None:
                            here[alloc.id] = group
                        else:
                            self.staying["ineligible node"] += 1

    def run(self) -> None:
        """Move allocations until no move improves a goal."""
        steps = -1
        while steps < (steps := len(self.steps)) and not self.is_partial:
            self.least.clear()
            if REPAIR in self.goals:
                self.repair()
            if EVEN in self.goals:
                self.even(TOLERANCE if self.is_automatic else 0.0)
            if PACK in self.goals:
                self.pack()

    def repair(self) -> None:
        """Move what breaks a constraint, or improves a spread."""
        self.unrepaired = 0
        for source in self.rows:
            for id_, group in list(self.on[source].items()):
                if group.may_violate and (reason := group.violation(source)):
                    target = self._search(group, source)
                    if target < 0 and not self.is_partial:
                        target = self._best(group, source, self._loads(group, group.mask), may_gather=True)
                    self.unrepaired += target < 0 and not self.is_partial
                elif group.spreads:
                    found = (self._search(group, source, improved=each) for each in group.improvable(source))
                    reason, target = "spread", next((row for row in found if row >= 0), -1)
                else:
                    continue
                if target >= 0 and self._allows(1):
                    self.apply(Step(id_, source, target, reason))

    def even(self, tolerance: float) -> None:
        """Relieve the fullest node, as long as another would still be less loaded with one of its allocations."""
        heap = [(-self.load.item(row), row) for row in self.rows]
        heapq.heapify(heap)
        while heap and not self.is_partial:
            _, source = heapq.heappop(heap)
            below = self.load.item(source) - tolerance - EPSILON
            for id_ in self._candidates(source, below):
                group = self.on[source][id_]
                if (target := self._search(group, source, below)) >= 0 and self._allows(1):
                    self.apply(Step(id_, source, target, EVEN))
                    heapq.heappush(heap, (-self.load.item(source), source))
                    break

    def _candidates(self, source: int, below: float) -> list[str]:
        """First the size that brings this node or the emptiest one to the mean, because that saves moves.

        Among equal sizes, a move without downtime comes first.
        """
        here = self.on[source]
        # by name, since a second run must decide the same, although moved allocations have new ids
        groups = sorted(here.values(), key=attrgetter("name"))
        first = next((each for each in groups if self.least.get(each.key(source), 0) < below), None)
        if first is None or not len(loads := self.load[first.mask]):
            return []
        mean = loads.sum() / len(loads)
        wanted = float(min(self.load[source] - mean, mean - loads.min()))
        cpu, memory = self.scale[:, source].tolist()
        ranked = [
            (
                id_ not in self.moves,
                abs(max(each.ask[0] * cpu, each.ask[1] * memory) - wanted),
                each.interrupts,
                -each.hosts.counts[source],
                each.name,
                id_,
            )
            for id_, each in here.items()
        ]
        return [each[-1] for each in sorted(ranked)]

    def pack(self) -> None:
        """Empty nodes completely or not at all, first those that need the fewest moves."""
        for source in sorted(self.rows, key=lambda row: (self.work.item(row), self.load.item(row))):
            here = self.on[source]
            if not here or len(here) < self.work[source] or self.is_partial:
                continue
            others = (self.work > 0) & self.fleet.ready
            others[source] = False
            asks = np.array([group.ask for group in here.values()])
            others &= (self.free >= asks.min(axis=0)[:, None]).all(axis=0)
            if (self.free[:3, others].sum(axis=1) >= asks.sum(axis=0)[:3]).all():
                self._empty(source, others)

    def _empty(self, source: int, others: Mask) -> None:
        here, placed = self.on[source], {}
        for id_, group in sorted(here.items(), key=lambda each: (-sum(each[1].ask[:2]), each[1].name)):
            if (
                target := self._best(group, source, self._loads(group, group.preferred(source) & others))
            ) < 0:
                break
            self._shift(group, source, target)
            placed[id_] = target
        is_empty = len(placed) == len(here) and self._allows(len(placed))
        for id_, target in placed.items():
            if is_empty:
                self._record(Step(id_, source, target, PACK))
            else:
                self._shift(here[id_], target, source)

    def _search(
        self, group: Group, source: int, below: float = math.inf, improved: SpreadBlock | None = None
    ) -> int:
        """The best of the preferred rows, if its load stays below the limit; else -1."""
        key = group.key(source, improved)
        if self.is_partial or self.least.get(key, 0) >= below:
            return -1
        loads = self._loads(group, group.preferred(source, improved))
        self.least[key] = float(loads.min())
        target = self._best(group, source, loads)
        return target if target >= 0 and loads[target] < below else -1

    def _loads(self, group: Group, mask: Mask) -> NDArray[np.float64]:
        """The load of each row plus the size of the allocation there; infinite where it does not fit."""
        self.searches += 1
        self.is_partial |= self.searches >= SEARCHES_MAX
        for free, amount in zip(self.free, group.ask, strict=True):
            mask = mask & (free >= amount)
        for port in group.ports:
            if port not in self.port_free:
                self.port_free[port] = np.ones(self.fleet.length, dtype=np.bool_)
                self.port_free[port][self.working.rows_with_port(port)] = False
            mask &= self.port_free[port]
        loads: NDArray[np.float64] = self.load + self.sizes(*group.ask[:2])
        np.putmask(loads, ~mask, math.inf)
        return loads

    def _best(
        self, group: Group, source: int, loads: NDArray[np.float64], *, may_gather: bool = False
    ) -> int:
        for rows in group.forbidden(source, may_gather=may_gather):
            loads[rows] = math.inf
        row = int(np.where(loads < math.inf, loads, -1).argmax() if self.packs else loads.argmin())
        return row if loads[row] < math.inf else -1

    def _allows(self, more: int) -> bool:
        self.is_partial |= len(self.moves) + more > self.max_moves
        return not self.is_partial

    def _shift(self, group: Group, source: int, target: int) -> None:
        group.move(source, target)
        capacity, free, scale = self.fleet.capacity.item, self.free.item, self.scale.item
        for row, sign in ((source, -1), (target, 1)):
            self.free[:, row] -= np.multiply(group.ask, sign)
            self.work[row] += sign
            self.load[row] = max((capacity(at, row) - free(at, row)) * scale(at, row) for at in (0, 1))
            for port in group.ports:
                self.port_free[port][row] = sign < 0

    def options(self, source: int, targets: list[int]) -> list[Step]:
        """The allowed first moves of allocations from a row to these rows: one of each size for each target."""
        found: dict[Hashable, Step] = {}
        unmoved = {group: id_ for id_, group in self.on[source].items() if id_ not in self.moves}
        for group in sorted(
            unmoved, key=lambda group: (group.ask, not group.interrupts, group.name), reverse=True
        ):
            if rows := [row for row in targets if (group.ask, row) not in found]:
                loads = self._loads(group, group.preferred(source))
                for closed in group.forbidden(source, may_gather=False):
                    loads[closed] = math.inf
                for row in rows:
                    if loads[row] < math.inf:
                        found[group.ask, row] = Step(
                            unmoved[group], source, row, PACK if self.packs else EVEN
                        )
        return list(found.values())

    def apply(self, step: Step) -> None:
        self._shift(self.on[step.source][step.alloc_id], step.source, step.target)
        self._record(step)

    def undo(self) -> None:
        """Take back the last step."""
        id_, source, target, reason = self.steps[-1]
        self.apply(Step(id_, target, source, reason))
        del self.steps[-2:]

    def replay(self, steps: list[Step]) -> None:
        """Replace all steps."""
        while self.steps:
            self.undo()
        for step in steps:
            self.apply(step)

    def _record(self, step: Step) -> None:
        """An allocation that the search moves twice goes directly to its last node."""
        self.steps.append(step)
        id_, source, target, reason = step
        group = self.on[target][id_] = self.on[source].pop(id_)
        origin, _, reason, _ = self.moves.pop(id_, (source, target, reason, group))
        if origin != target:
            self.moves[id_] = origin, target, reason, group

    def reorder(self) -> None:
        """Find an order in which each move fits, after some were merged. Those that wait for each other are dropped."""
        waiting, self.moves, before = self.moves, {}, -1
        for source, target, _, group in waiting.values():
            self._shift(group, target, source)
        for port, is_free in self.port_free.items():
            is_free[:] = True
            is_free[self.working.rows_with_port(port)] = False
        while before < (before := len(self.moves)):
            for id_, (source, target, _, group) in list(waiting.items()):
                closed = group.forbidden(source, may_gather=True)
                if (
                    (self.free[:, target] >= group.ask).all()
                    and all(self.port_free[port][target] for port in group.ports)
                    and not any(target in each if isinstance(each, list) else each[target] for each in closed)
                ):
                    self._shift(group, source, target)
                    self.moves[id_] = waiting.pop(id_)
        self.is_partial |= bool(waiting)

    def result(self) -> RebalancePlan:
        fleet, allocs = self.fleet, self.state.allocs_by_id(list(self.moves))
        moves = tuple(
            PlannedMove(
                alloc_id=alloc.id,
                node_id=fleet.ids[target],
                namespace=alloc.namespace,
                name=alloc.name,
                from_name=fleet.names[source],
                to_name=fleet.names[target],
                reason=reason,
                interrupts=group.interrupts,
            )
            for alloc, (source, target, reason, group) in zip(allocs, self.moves.values(), strict=True)
            if alloc is not None
        )
        before, after = self._percentages(fleet.wanted), self._percentages(fleet.capacity - self.free[:4])
        nodes = tuple(
            NodeLoad(id=fleet.ids[row], name=fleet.names[row], before=before[row], after=after[row])
            for row in sorted(self.rows, key=fleet.names.__getitem__)
        )
        self.staying["broken constraint, but no other node fits"] = self.unrepaired
        return RebalancePlan(
            moves=moves, nodes=nodes, staying=dict(+self.staying), is_partial=self.is_partial
        )

    def _percentages(self, used: Ints) -> list[Load]:
        columns = np.vstack((np.rint(100 * used[:2] * self.scale), used[3])).astype(np.int64)
        return [
            Load(cpu_percent=cpu, memory_percent=memory, allocations=count)
            for cpu, memory, count in columns.T.tolist()
        ]
