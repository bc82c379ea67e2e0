"""Preemption: when nothing fits any more, ends less important work to make room. Pure.

Theory: the fleet's columns say how full a node is, but not which allocations use it. A pass that could preempt
therefore names the nodes that it wants to know (`wanted`). The server then runs the evaluation again, with the less
important allocations of these nodes. The pass scores each known node like any other, with a score for its victims as
one more part, and takes the best one. It asks first for the nodes that lack least, some in each round, up to a limit.

Source: docs/decisions/preemption-in-rounds.md.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from daemon.fleet.columns import Ints
from daemon.fleet.deltas import amounts
from daemon.fleet.units import NO_CORES, core_unit, device_unit
from daemon.model.enums import JobType
from daemon.model.job import Job
from daemon.model.scheduling.plan import EvalInput, Neighbour
from daemon.model.scheduling.scheduler_config import PreemptionConfig
from daemon.model.scopes import RESTRICTED_PRIORITY_MAX
from daemon.scheduler.explain.report import GroupView, distinct_checks
from daemon.scheduler.fit.unit_ask import UnitAsk, choose_units, healthy, serves
from daemon.scheduler.preempt.victims import choose_victims, preemption_score
from daemon.scheduler.rank.parts import parts_of
from daemon.scheduler.rank.ranker import Ranker
from daemon.scheduler.rank.score import steps
from daemon.scheduler.working import Working

PREEMPTION = "preemption"
#: how many nodes a pass asks for in one round, and in total for one group (system jobs: every node).
NODES_A_ROUND = 256
NODES_MAX = 1024


def enabled(config: PreemptionConfig, job: Job) -> bool:
    """True when jobs of this type may make room for themselves. The copy of a rehearsal never may."""
    if job.rehearsal is not None:
        return False
    return {
        JobType.SYSTEM: config.system_scheduler_enabled,
        JobType.SYSBATCH: config.sysbatch_scheduler_enabled,
        JobType.BATCH: config.batch_scheduler_enabled,
        JobType.SERVICE: config.service_scheduler_enabled,
    }[job.type]


def _may_evict(job: Job | None, victim: Neighbour) -> bool:
    """A restricted job takes room from other namespaces only with a priority that an administrator has allowed."""
    if job is None or not job.restricted:
        return True
    return victim.namespace == job.namespace or job.priority > RESTRICTED_PRIORITY_MAX


class Found(NamedTuple):
    """A node, the allocations that must end there, and the parts of its score."""

    row: int
    victims: list[Neighbour]
    parts: dict[str, float]


class Preemption:
    """The allocations that this pass knows on full nodes, and those that it has already ended."""

    def __init__(self, input_: EvalInput, working: Working) -> None:
        self.working = working
        self.known: dict[int, list[Neighbour]] = {
            row: [each for each in held if _may_evict(input_.job, each)]
            for node, held in input_.neighbours.items()
            if (row := working.row(node)) >= 0
        }
        self.gone: dict[tuple[str, str, str], int] = {}
        #: nodes whose allocations the pass wants to see.
        self.wanted: dict[str, None] = {}

    def at(self, ranker: Ranker, row: int) -> list[Neighbour] | None:
        """Which neighbours must end so that one more fits on the row; None: impossible, or the row is not known."""
        held = self.known.get(row)
        if not held or not ranker.mask[row] or not ranker.is_open(row):
            return None
        working = self.working
        ports = [port.value for port in ranker.ports.exclusive if working.port_taken(row, port.value)]
        free = (working.fleet.capacity[:, row] - working.used[:, row]).tolist()
        holders = unit_victims(working, row, ranker.units, held)
        if holders is None:
            return None
        victims = choose_victims(ranker.ask_at(row), free, ports, held, self.gone, holders)
        if not victims:
            return None
        freed = working.freed_by(row, (port for victim in victims for port in victim.ports))
        if not freed.issuperset(ports):
            return None
        low, high = int(working.fleet.port_min[row]), int(working.fleet.port_max[row])
        dynamic = sum(low <= port <= high for port in freed)
        return victims if int(working.free_dynamic[row]) + dynamic >= ranker.numbers(row) else None

    def best(self, ranker: Ranker, penalised: Iterable[int] = ()) -> Found | None:
        """The known node with the highest score."""
        worse, best = set(penalised), None
        for row in sorted(self.known):
            victims = self.at(ranker, row)
            if victims is None:
                continue
            parts = self.parts(ranker, row, victims)
            if row in worse:
                parts["node-reschedule-penalty"] = -1.0
            key = (-steps(sum(parts.values()) / len(parts)), int(ranker.ties[row]))
            if best is None or key < best[0]:
                best = (key, Found(row, victims, parts))
        return best[1] if best is not None else None

    def parts(self, ranker: Ranker, row: int, victims: list[Neighbour]) -> dict[str, float]:
        """The parts of the row's score once the victims are gone."""
        freed = [sum(amounts(victim.usage)[i] for victim in victims) for i in range(2)]
        [parts] = parts_of(ranker, [row], (freed[0], freed[1]))
        parts[PREEMPTION] = preemption_score(victims)
        return parts

    def evict(self, row: int, victims: list[Neighbour]) -> None:
        """End the victims: their room and ports become free for the plan."""
        for victim in victims:
            self.working.free(row, amounts(victim.usage), victim.ports, victim.units)
            self.known[row].remove(victim)
            self.gone[victim.group_key] = self.gone.get(victim.group_key, 0) + 1

    def spare(self, row: int, victims: list[Neighbour]) -> None:
        """Take `evict` back."""
        for victim in victims:
            self.working.unfree(row, amounts(victim.usage), victim.ports, victim.units)
            self.known[row].append(victim)
            self.gone[victim.group_key] -= 1

    def want(self, view: GroupView) -> None:
        """Ask for the allocations of nodes that are suitable but full."""
        ranker, working, fleet = view.ranker, self.working, view.fleet
        mask = ranker.mask & (ranker.left <= 0)
        for check in distinct_checks(ranker, working):
            mask = mask & check.mask
        ask = np.array(ranker.ask, dtype=np.int64)[:, None]
        mask = mask & (fleet.capacity >= ask).all(axis=0)
        rows = np.flatnonzero(mask)
        known = np.isin(rows, list(self.known))
        limit = NODES_MAX - int(np.count_nonzero(known))
        self.want_rows(ranker, rows[~known], limit)

    def want_rows(self, ranker: Ranker, rows: Ints, limit: int = NODES_A_ROUND) -> None:
        """Like `want`, for given rows; those that lack least come first."""
        rows = rows[[int(row) not in self.known for row in rows]]
        missing = np.zeros(len(rows), dtype=np.float64)
        for i in range(3):
            if ranker.ask[i] > 0:
                free = self.working.fleet.capacity[i, rows] - self.working.used[i, rows]
                missing += np.maximum(0, ranker.ask[i] - free) / ranker.ask[i]
        worth = np.zeros(len(rows)) if ranker.worth is None else -ranker.worth[rows]
        order = np.lexsort((ranker.ties[rows], missing, worth))
        for row in rows[order][: max(0, min(limit, NODES_A_ROUND - len(self.wanted)))].tolist():
            self.wanted[self.working.fleet.ids[row]] = None


# Chooses the allocations that must end so that cores or devices become free.
#
# Theory: for each request, every matching device group is an option. Allocations that hold its devices become victims,
# the least important first, until enough is free. Then victims that are not needed are dropped, those with the fewest
# of these devices first. The option whose distinct priorities have the smallest sum is taken. The cores of a node are
# treated as one group.


def unit_victims(
    working: Working, row: int, ask: UnitAsk, neighbours: Sequence[Neighbour]
) -> list[Neighbour] | None:
    """The allocations that must end. Empty: nothing is missing. None: even ending all of them would not be enough."""
    if not ask or choose_units(working, row, ask) is not None:
        return []
    chosen: list[Neighbour] = []
    assigned: set[str] = set()
    for count, options in _needs(working, row, ask):
        found = [
            (sum({one.priority for one in victims}), at, victims, free)
            for at, units in enumerate(options)
            if (outcome := _option(working, row, units - assigned, count, neighbours, chosen)) is not None
            for victims, free in (outcome,)
        ]
        if not found:
            return None
        _, _, victims, free = min(found, key=lambda each: each[:2])
        chosen += victims
        assigned |= free
    return chosen if _would_do(working, row, ask, chosen) else None


def _needs(working: Working, row: int, ask: UnitAsk) -> Iterator[tuple[int, list[set[str]]]]:
    """For each request: how many units it needs, and the sets of units that could serve it, each on its own."""
    offered = working.fleet.units
    if ask.cores:
        cores, _ = offered.cores.get(row, NO_CORES)
        yield ask.core_count, [set(map(core_unit, cores))]
    for _, request in ask.devices:
        yield (
            request.count,
            [
                {device_unit(device.key, one) for one in healthy(device)}
                for device in sorted(offered.devices.get(row, ()), key=lambda device: device.key)
                if serves(device, request)
            ],
        )


def _option(
    working: Working,
    row: int,
    units: set[str],
    count: int,
    neighbours: Sequence[Neighbour],
    gone: Sequence[Neighbour],
) -> tuple[list[Neighbour], set[str]] | None:
    """Which more allocations must end so that `count` of the units are free, and which units are used then."""
    freed = {unit for one in gone for unit in one.units}
    free = {unit for unit in units if unit in freed or not working.units.taken(row, unit)}
    holders = [one for one in neighbours if one not in gone and not units.isdisjoint(one.units)]
    victims: list[Neighbour] = []
    for one in sorted(holders, key=lambda each: (each.priority, each.alloc_id)):
        if len(free) >= count:
            break
        victims.append(one)
        free |= units.intersection(one.units)
    if len(free) < count:
        return None
    for one in sorted(victims, key=lambda each: (len(units.intersection(each.units)), each.alloc_id)):
        if len(free) - len(units.intersection(one.units)) >= count:
            victims.remove(one)
            free -= units.intersection(one.units)
    return victims, set(sorted(free)[:count])


def _would_do(working: Working, row: int, ask: UnitAsk, victims: Sequence[Neighbour]) -> bool:
    """True when the node can serve the ask after the victims have ended."""
    for one in victims:
        working.units.free(row, one.units)
    served = choose_units(working, row, ask) is not None
    for one in victims:
        working.units.take(row, one.units)
    return served
